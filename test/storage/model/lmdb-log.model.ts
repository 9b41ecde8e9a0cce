/** Compares LMDB logs that share an environment with journals, under group commits and long truncations. */
import { join } from 'node:path'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { type LogOp, type LogStore, MemoryLog } from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, openLmdbLogIn } from '../../../src/api/lmdb.ts'
import { Path } from '../../../src/base/files/index.ts'
import type { FailureEvent } from '../../../src/base/index.ts'
import { readMetaPages } from '../../../src/storage/lmdb/data-file.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const openEnvironment = () => LmdbEnvironment.open(temporaryDirectory(), { create: true })
const transactions = ({ directory }: LmdbEnvironment) =>
  readMetaPages(new Path(join(directory, 'data.mdb'))).transaction
const entriesOf = (count: number, tag = 0) => Array.from({ length: count }, (_, at) => Uint8Array.of(tag, at))
const append = (count: number): LogOp[] => [{ kind: 'append', entries: entriesOf(count) }]

function observe(log: LogStore) {
  const { firstIndex, nextIndex, compactedIndex } = log
  const entries = Array.from(log.entries(), ({ index, value }) => `${index}=${value}`).join(' ')
  return { firstIndex, nextIndex, compactedIndex, entries, meta: log.getMeta('key'), audit: log.audit() }
}

const step = fc.record({
  name: fc.constantFrom('a', 'a', 'a', 'b'),
  kind: fc.constantFrom('append', 'append', 'replace', 'replace', 'trim', 'skip', 'setMeta', 'deleteMeta'),
  count: fc.constantFrom(1, 3, 40, 150),
  ending: fc.constantFrom('staged', 'staged', 'staged', 'flush', 'flush', 'writeSync', 'crash'),
})

test('LMDB logs read their staged commits, and share one transaction for them', async () => {
  const history = fc.noBias(fc.array(step, { maxLength: 60, size: 'max' }))
  const property = fc.asyncProperty(history, async (steps) => {
    using environment = openEnvironment()
    const open = (name: string) => openLmdbLogIn(environment, name, { create: true })
    const logs = { a: open('a'), b: open('b') }
    const journals = { a: new MemoryLog(), b: new MemoryLog() }
    for (const [at, { name, kind, count, ending }] of steps.entries()) {
      const { firstIndex, nextIndex, compactedIndex } = journals[name]
      const from = Math.max(firstIndex, compactedIndex, nextIndex - count)
      const ops: Record<typeof kind, LogOp[]> = {
        append: [{ kind: 'append', entries: entriesOf(count, at) }],
        replace: [{ kind: 'replaceSuffix', from, entries: entriesOf(at % 3, at) }],
        trim: [{ kind: 'trim', upTo: firstIndex + count }],
        skip: [{ kind: 'compact', index: nextIndex + count }, ...append(1)],
        setMeta: [{ kind: 'setMeta', key: 'key', value: Uint8Array.of(at) }],
        deleteMeta: [{ kind: 'deleteMeta', key: 'key' }],
      }
      const before = transactions(environment)
      for (const log of [logs[name], journals[name]])
        log[ending === 'writeSync' ? ending : 'stage'](ops[kind])
      if (ending === 'crash') {
        logs[name].abort()
        logs[name] = open(name)
        journals[name] = journals[name].crash()
      } else if (ending !== 'staged')
        await Promise.all([logs.a, logs.b, journals.a, journals.b].map((log) => log.flush()))
      const maxTransactions = { staged: 0, crash: 0, flush: 1, writeSync: 2 }
      expect(transactions(environment) - before).toBeLessThanOrEqual(maxTransactions[ending])
      expect(observe(logs[name])).toEqual(observe(journals[name]))
      expect(logs[name].durableIndex).toBe(journals[name].durableIndex)
    }
  })
  await fc.assert(property, propertyParameters(10))
})

test('a long truncation deletes few entries, and later commits delete the rest', () => {
  using environment = openEnvironment()
  using log = openLmdbLogIn(environment, 'log', { create: true })
  const storedKeys = () => environment.openDatabase('log', { create: false })?.count()
  log.writeSync(append(1000))
  log.writeSync([{ kind: 'replaceSuffix', from: 0, entries: [] }])
  expect(storedKeys()).toBeGreaterThan(900)
  while (log.nextIndex < 100) log.writeSync(append(1))
  // The cursor has a key too.
  expect(storedKeys()).toBe(101)
})

test('a rejected write leaves its group intact, and a failed group is reported once by each log', async () => {
  using environment = openEnvironment()
  const failpoints = new FailpointRegistry()
  const failures: string[] = []
  const onFailure = ({ log, batch, reason }: FailureEvent) =>
    failures.push(`${log.at(-1)} ${batch} ${reason}`)
  const options = { create: true, failpoints, observer: { onFailure } }
  const [a, b] = [openLmdbLogIn(environment, 'a', options), openLmdbLogIn(environment, 'b', options)]
  const writeToAll = () =>
    Promise.all(
      [a, a, b].map((log) =>
        log.write(append(1)).then(
          () => 'durable',
          ({ inDoubt }) => (inDoubt ? 'in doubt' : 'rejected'),
        ),
      ),
    )
  failpoints.arm('log.commit.inside', '1*off->1*return(EROFS)')
  expect(await writeToAll()).toEqual(['durable', 'rejected', 'durable'])
  failpoints.arm('log.commit.after', '1*return(EIO)')
  expect(await writeToAll()).toEqual(['in doubt', 'in doubt', 'in doubt'])
  expect(failures).toEqual(['a append read_only', 'a append io', 'b append io'])
})

test.each<[string, (log: LogStore, environment: LmdbEnvironment) => void, boolean]>([
  ['its log closes', (log) => log.close(), true],
  ['its log crashes', (log) => log.abort(), false],
  ['the environment closes', (_, environment) => environment.close(), false],
  [
    'a transaction of the application follows',
    (log, environment) => [environment.transact(() => undefined), log.abort()],
    true,
  ],
])('if %s, a pending write is acknowledged only if it was stored', async (_, end, isStored) => {
  const environment = openEnvironment()
  const log = openLmdbLogIn(environment, 'log', { create: true })
  const acknowledged = log.write(append(1)).then(
    () => true,
    () => false,
  )
  end(log, environment)
  expect(await acknowledged).toBe(isStored)
  environment.close()
  using reopened = LmdbEnvironment.open(environment.directory)
  expect(openLmdbLogIn(reopened, 'log').nextIndex).toBe(Number(isStored))
})
