/**
 * Crashes a Raft follower, and fails it, at every system call of compacting, installing and restoring. In
 * addition to the checks of `follower-trial.ts`:
 *
 * - It has every term, vote, entry and installation that it has acknowledged.
 * - Its state, time, revision and members are those of the leader at the same index.
 */
import { Follower, nothing, type RareRaftState } from './follower.ts'
import { compactions, interruptedTransfers } from './follower-scenarios.ts'
import { type Scenario, testFollower } from './follower-trial.ts'
import { Leader } from './leader.ts'

/** Leaves the entries through 8, and a snapshot at each of `indexes`. */
const withSnapshots =
  (...indexes: number[]) =>
  async (follower: Follower) => {
    await follower.save(8)
    for (const index of indexes) {
      await follower.apply(index)
      await follower.compact()
    }
  }

const scenarios: Record<string, Scenario<Follower, RareRaftState>> = {
  ...compactions(withSnapshots),
  'an installation over divergent entries': {
    usually: { machine: 'on disk', journal: 'own' },
    async prepare(follower) {
      await withSnapshots(2, 4)(follower)
      await follower.diverge(14)
    },
    async run(follower) {
      await follower.install(12)
      await follower.apply(12)
    },
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: ['a start completes an installation', 'a start restores a snapshot'],
  },
  'a restore at the start': {
    usually: { machine: 'in memory', journal: 'shared' },
    async prepare(follower) {
      await withSnapshots(4)(follower)
      await follower.install(12)
    },
    includesOpen: true,
    async run(follower) {
      await follower.open()
      await follower.save(14)
      await follower.apply(14)
    },
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: ['a start restores a snapshot'],
  },
  'a restore before its installation is durable': {
    prepare: withSnapshots(),
    async run(follower) {
      follower.slowDownLog()
      void follower.install(12)
      await follower.until(() => follower.storage.log.purgeBoundary.index === 12)
      // Entry 8 is durable, but only the snapshot has it now.
      await follower.apply(8)
    },
    leaves: { snapshots: [12], boundary: 12 },
    reaches: ['a start completes an installation'],
  },
  'a duplicate snapshot': {
    usually: { machine: 'in memory', journal: 'own' },
    prepare: async () => undefined,
    async run(follower) {
      follower.slowDownLog()
      await Promise.all([follower.install(12), follower.install(12)])
      void follower.save(16)
      await follower.install(16)
    },
    leaves: { snapshots: [12], boundary: 12 },
    reaches: ['an installation is not needed', 'a start completes an installation'],
  },
  'entries that overtake a transfer': {
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.install(12, { midway: () => follower.save(14) })
      await follower.apply(14)
    },
    leaves: { snapshots: [4], boundary: 4 },
    reaches: ['an installation is not needed'],
  },
  'overlapping calls': {
    usually: { machine: 'on disk', journal: 'own' },
    prepare: withSnapshots(4),
    async run(follower) {
      follower.slowDownLog()
      void follower.save(10)
      await follower.apply(10)
      void follower.compact({
        async midway() {
          void follower.install(20)
          void follower.save(12)
          await follower.apply(12)
        },
      })
      // The installation is visible now, but not durable.
      await follower.until(() => follower.storage.log.purgeBoundary.index === 20)
      if (follower.storage.log.lastIndex === 20) await Promise.all([follower.save(21), follower.apply(21)])
    },
    leaves: { snapshots: [10, 20], boundary: 20 },
    reaches: ['a start completes an installation'],
  },
  ...interruptedTransfers(withSnapshots),
}

testFollower({ name: 'a follower', Follower, nothing, runLeader: Leader.run }, scenarios)
