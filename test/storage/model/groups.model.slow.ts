/**
 * The life cycle of groups in a shared journal. A history is a list of sessions, each from an open to a close. Every
 * system call of a session fails once, and every call that changes the disk is also the point of a kill and of a
 * power failure. The next session starts from one of those outcomes.
 */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { HoldfastError, SharedJournal } from '../../../src/api/holdfast.ts'
import { Path } from '../../../src/base/files/index.ts'
import { exitCodeForChecks, verifyStores } from '../../../src/cli/check-stores.ts'
import type { SimulatedDisk } from '../../../src/disk/index.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { directory, GroupNode, type Lives } from './group-node.ts'

type Step = readonly [action: 'append' | 'compact' | 'apply' | 'remove', name: string]

interface Outcome {
  readonly disk: SimulatedDisk
  readonly lives: Lives
}

const changes = ['write', 'fsync', 'rename', 'unlink', 'mkdir', 'rmdir']

/** Returns what a kill before each change would leave, then the final state, and the number of calls. */
async function runWithoutError(start: Outcome, steps: readonly Step[]) {
  const disk = start.disk.kill()
  const node = new GroupNode(disk, start.lives)
  const kills: Outcome[] = []
  let calls = 0
  disk.onCall = ({ syscall }) => {
    calls += 1
    if (changes.includes(syscall)) kills.push({ disk: disk.kill(), lives: new Map(node.lives) })
    return undefined
  }
  for (const [action, name] of steps) {
    await node[action](name)
    if (action === 'remove') node.assertNoStrayFiles()
  }
  node.close()
  return { kills: [...kills, { disk: disk.kill(), lives: node.lives }], calls }
}

/** The caller catches the error of call number `failing`, and carries on. */
async function runWithError(start: Outcome, steps: readonly Step[], failing: number): Promise<Outcome> {
  const disk = start.disk.kill()
  const node = new GroupNode(disk, start.lives)
  let calls = 0
  disk.onCall = ({ syscall }) =>
    calls++ === failing ? { kind: 'error', code: syscall === 'open' ? 'EMFILE' : 'EIO' } : undefined
  for (const step of [...steps, undefined])
    try {
      await (step === undefined ? node.close() : node[step[0]](step[1]))
    } catch (error) {
      if (!(error instanceof HoldfastError) || calls <= failing) throw error
    }
  return { disk: disk.kill(), lives: node.lives }
}

/** Restarts without a power failure, builds on whatever is visible, and only then loses all unflushed changes. */
async function checkLaterPowerFailure(outcome: Outcome): Promise<void> {
  const disk = outcome.disk.kill()
  const node = new GroupNode(disk, outcome.lives)
  for (const name of node.names) await node.compact(name)
  await new GroupNode(disk.crash({ unsynced: 'lost' }), node.lives).check()
}

async function checkPowerFailure({ disk, lives }: Outcome): Promise<void> {
  const crashed = disk.crash()
  const checks = await verifyStores(new Path(directory, crashed))
  assert.equal(exitCodeForChecks(checks), 0, `${checks.flatMap(({ errors }) => errors)}`)
  await new GroupNode(crashed, lives).check()
}

const step: fc.Arbitrary<Step> = fc.tuple(
  fc.constantFrom('append', 'append', 'compact', 'compact', 'apply', 'remove'),
  fc.constantFrom('raft', 'raft', 'paxos', 'paxos', 'other'),
)
/** `killAt` selects the outcome from which the next session starts. Default: the clean stop. */
const session = fc.record({
  steps: fc.array(step, { minLength: 1, maxLength: 3 }),
  killAt: fc.option(fc.nat(), { freq: 2 }),
})

function wholeLife(name: string) {
  const sessions = [['append', 'compact'], ['apply'], ['remove', 'append']] as const
  return sessions.map((actions) => ({ steps: actions.map((action): Step => [action, name]), killAt: null }))
}

test('no group sees the data of another, and no file of a removed group stays', async () => {
  const history = fc.noBias(fc.array(session, { minLength: 2, maxLength: 3 }))
  const property = fc.property(fc.noShrink(fc.nat()), history, async (seed, sessions) => {
    let start: Outcome = { disk: modelDisk({ seed }), lives: new Map() }
    SharedJournal.open(directory, { fileSystem: start.disk, create: true, segmentBytes: 32_768 }).close()
    for (const { steps, killAt } of sessions) {
      const { kills, calls } = await runWithoutError(start, steps)
      for (const outcome of kills) {
        await checkPowerFailure(outcome)
        await checkLaterPowerFailure(outcome)
      }
      for (let failing = 0; failing < calls; failing++) {
        const { disk, lives } = await runWithError(start, steps, failing)
        await new GroupNode(disk.crash(), lives).check()
      }
      start = kills.at(killAt === null ? -1 : killAt % kills.length) as Outcome
    }
  })
  await fc.assert(
    property,
    propertyParameters(2, [
      [0, wholeLife('raft')],
      [1, wholeLife('paxos')],
    ]),
  )
})
