/**
 * The follower that `applier-kill.slow.ts` kills. It applies, compacts, installs and restores in a loop.
 * Before each step, it prints the name of that step and the last index that it has acknowledged.
 */
import assert from 'node:assert/strict'
import { writeSync } from 'node:fs'
import { SimulatedDisk } from 'holdfast/disk'
import { FileStateMachine, LmdbStateMachine } from 'holdfast/kv'
import { RaftStorage } from 'holdfast/raft'
import { Applier } from 'holdfast/state-machine'
import { commandAt, type Step, timeAt } from './applier-history.ts'

const [directory = ''] = process.argv.slice(2)
const hardState = { currentTerm: 1, votedFor: 'leader' }
const entriesPerStep = 20

const storage = RaftStorage.open(directory, { create: true })
const { applier } = await Applier.open(storage, new LmdbStateMachine(storage))
const leaderStorage = RaftStorage.open('/leader', { fileSystem: new SimulatedDisk(), create: true })
const { applier: leader } = await Applier.open(leaderStorage, new FileStateMachine(leaderStorage))

/** Commits the leader's log through `last`, and returns the new entries. */
async function lead(last: number) {
  const { lastIndex } = leaderStorage.log
  const entries = Array.from({ length: last - lastIndex }, (_, at) => {
    const index = lastIndex + 1 + at
    const { data } = leader.encode(commandAt(index), { time: timeAt(index) })
    return { index, term: 1, kind: 'command', data } as const
  })
  await leaderStorage.save({ hardState, entries })
  await leader.apply(leaderStorage.log.lastLogId)
  return entries
}

function announce(step: Step): void {
  writeSync(1, `${step} ${storage.log.lastIndex}\n`)
}

await lead(storage.log.lastIndex)
for (let round = 0; ; round++) {
  const entries = await lead(storage.log.lastIndex + entriesPerStep)
  announce('apply')
  await storage.save({ hardState, entries })
  await applier.apply(storage.log.lastLogId)

  announce('compact')
  await applier.compact({ keepPrevious: round % 2 === 0 })

  await lead(storage.log.lastIndex + entriesPerStep)
  const snapshot = await leader.compact()
  assert(snapshot !== undefined)
  announce('install')
  assert(await storage.installSnapshot(snapshot, leaderStorage.snapshots.open(snapshot.id)))

  announce('restore')
  await applier.apply(storage.log.lastLogId)
}
