import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { testSeed } from '../../support/property-parameters.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { example, installExample } from './embed-example.ts'
import { execute } from './install.ts'

beforeAll(installExample, 600_000)

const persist = 'await persist(ready, received)'
const sendEarly = 'ready.messages.splice(0).forEach(transmit)'

const bugs: Record<string, readonly [find: string, replace: string, violation: RegExp]> = {
  'sends before the flush': [persist, `${sendEarly}; ${persist}`, /before that vote was durable/],
  'acknowledges a snapshot early': [
    persist,
    `if (received) ${sendEarly}; ${persist}`,
    // The reply has only an index, which a stale log can reach too. The bug then shows in what the node applies.
    /before they were durable|before that term was durable|(Log Matching|Commit Quorum|State Machine Safety) violated/,
  ],
  'does not save its vote': [
    'votedFor: vote || undefined',
    'votedFor: undefined',
    /node \d granted its vote in term \d+ before that vote was durable/,
  ],
  'does not save its term': ['term === 0 ?', 'true ?', /before that vote was durable/],
  'swallows a write error': [
    persist,
    `${persist}.catch(() => {})`,
    /(Durability|Log Matching|Commit Quorum|State Machine Safety) violated/,
  ],
  'purges before the snapshot': [
    'isCompacting = true',
    'isCompacting = true; storage.log.purge(applier.applied)',
    /its store refused: Cannot purge/,
  ],
  'does not wait for its own flush as the leader': [
    persist,
    `const saved = persist(ready, received); if (!isLeader()) await saved`,
    /Commit Quorum violated|before that term was durable/,
  ],
  'reads without a quorum': [
    'await request(key, 0, () => engine.readIndex(key))',
    'if (!isLeader()) throw new NotLeaderError()',
    /read/,
  ],
}

const searchScript = `
import { simulateEngine } from 'holdfast/simulation'
import { engine } from './simulated.ts'
const outcome = await simulateEngine({ ...engine, seed: ${testSeed >>> 0}, shrink: false }).catch((error) => error)
console.log(outcome.message?.split('\\n')[0] ?? 'passed')`

test.for(Object.entries(bugs))(
  'a default run finds a node that %s',
  async ([, [find, replace, violation]], { signal }) => {
    const cwd = temporaryDirectory()
    for (const file of ['package.json', 'engine.ts', 'simulated.ts'])
      cpSync(join(example, file), join(cwd, file))
    symlinkSync(join(example, 'node_modules'), join(cwd, 'node_modules'))
    const parts = readFileSync(join(example, 'node.ts'), 'utf8').split(find)
    expect(parts).toHaveLength(2)
    writeFileSync(join(cwd, 'node.ts'), parts.join(replace))
    writeFileSync(join(cwd, 'search.ts'), searchScript)

    const { stdout } = await execute(process.execPath, ['search.ts'], { cwd, signal })
    expect(stdout).toMatch(violation)
  },
)
