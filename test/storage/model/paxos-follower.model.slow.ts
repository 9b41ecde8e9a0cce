/**
 * Crashes a Paxos follower, and fails it, at every system call of compacting, installing and restoring. In
 * addition to the checks of `follower-trial.ts`:
 *
 * - Even before `recover`, it has every promise, round, entry and installation that it has acknowledged.
 * - An installation never changes the accepted round, and never moves the decided index without the promise.
 * - A recovery changes nothing but the decided index, which it raises to the state on disk.
 * - A trim is refused unless the state on disk or a snapshot of decided entries covers it.
 * - Its state, time, revision and members are those of the leader after the same number of entries.
 */
import { compactions, interruptedTransfers } from './follower-scenarios.ts'
import { type Scenario, testFollower } from './follower-trial.ts'
import { nothing, PaxosFollower, type RarePaxosState } from './paxos-follower.ts'
import { PaxosLeader } from './paxos-leader.ts'

/** Leaves 8 entries, and a snapshot at each of `indexes`. */
const withSnapshots =
  (...indexes: number[]) =>
  async (follower: PaxosFollower) => {
    await follower.accept(8)
    for (const upTo of indexes) {
      await follower.apply(upTo)
      await follower.compact()
    }
  }

const scenarios: Record<string, Scenario<PaxosFollower, RarePaxosState>> = {
  ...compactions(withSnapshots),
  'an installation over divergent entries': {
    usually: { machine: 'on disk', journal: 'own' },
    async prepare(follower) {
      await withSnapshots(2, 4)(follower)
      await follower.diverge(14, { hasStopsign: true })
    },
    async run(follower) {
      await follower.install(12)
      await follower.apply(12)
    },
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: [
      'an installation keeps later entries',
      'an installation keeps a stop sign',
      'a start ignores a snapshot that is not installed',
      'a start restores a snapshot',
    ],
  },
  'an installation below accepted entries': {
    async prepare(follower) {
      await withSnapshots(4)(follower)
      await follower.accept(14)
    },
    async run(follower) {
      await follower.install(12)
      await follower.apply(14)
    },
    losesPowerEarly: true,
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: ['an installation keeps later entries'],
  },
  'an installation that passes a stop sign': {
    usually: { machine: 'in memory', journal: 'shared' },
    async prepare(follower) {
      await withSnapshots()(follower)
      await follower.diverge(10, { hasStopsign: true })
      // This snapshot ends right before the stop sign, and the next one right after it.
      await follower.install(10)
    },
    run: (follower) => follower.install(11),
    leaves: { snapshots: [10, 11], boundary: 11 },
    reaches: ['an installation keeps a stop sign', 'an installation passes a stop sign'],
  },
  'a higher promise during a transfer': {
    usually: { machine: 'in memory', journal: 'own' },
    prepare: withSnapshots(),
    run: (follower) => follower.install(12, { midway: () => follower.promise(5) }),
    leaves: { snapshots: [12], boundary: 12 },
    reaches: ['an installation keeps a higher promise'],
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
      await follower.accept(14)
      await follower.apply(14)
    },
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: ['a start restores a snapshot'],
  },
  'a start beside a snapshot that is not installed': {
    async prepare(follower) {
      await withSnapshots(4)(follower)
      await follower.publishOnly(12)
    },
    includesOpen: true,
    async run(follower) {
      await follower.open()
      // The recovery has deleted that file, but an installation that fails can leave one too.
      await follower.publishOnly(12)
      await follower.decide(8)
      await follower.trim(8)
      await follower.install(12)
    },
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: [
      'a start ignores a snapshot that is not installed',
      'a trim is refused beside a snapshot that is not installed',
    ],
  },
  'a restore before its installation is durable': {
    prepare: withSnapshots(),
    async run(follower) {
      follower.slowDownLog()
      void follower.install(12)
      await follower.until(() => follower.boundary === 12)
      // The first 8 entries are durable, but only the snapshot has them now.
      await follower.apply(8)
    },
    leaves: { snapshots: [12], boundary: 12 },
    reaches: ['a start ignores a snapshot that is not installed'],
  },
  'a state that is ahead of the decided index': {
    needsDisk: true,
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.apply(7)
      await follower.flushState()
    },
    leaves: { snapshots: [4], boundary: 0 },
    reaches: ['a start raises the decided index'],
  },
  'a trim up to the state on disk': {
    usually: { machine: 'on disk', journal: 'own' },
    needsDisk: true,
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.apply(6)
      await follower.flushState()
      // The machine has applied this entry, but would lose it in a crash.
      await follower.apply(7)
      await follower.trim(7)
      await follower.trim(6)
    },
    leaves: { snapshots: [4], boundary: 6 },
    reaches: [
      'a trim is refused',
      'a start raises the decided index',
      'a start finds the log trimmed beyond its snapshots',
    ],
  },
  'a trim up to a snapshot': {
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.decide(7)
      await follower.trim(5)
      await follower.trim(4)
    },
    leaves: { snapshots: [4], boundary: 4 },
    reaches: ['a trim is refused'],
  },
  'a duplicate snapshot': {
    usually: { machine: 'in memory', journal: 'own' },
    prepare: async () => undefined,
    async run(follower) {
      follower.slowDownLog()
      await Promise.all([follower.install(12), follower.install(12)])
      // In a round that is not durable yet, the decision would block until the entries are durable too.
      await follower.accept(14)
      void follower.accept(16)
      void follower.decide(16)
      await follower.install(16)
    },
    leaves: { snapshots: [12], boundary: 12 },
    reaches: ['an installation is not needed', 'a start ignores a snapshot that is not installed'],
  },
  'decided entries that overtake a transfer': {
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.install(12, { midway: () => follower.accept(14).then(() => follower.decide(14)) })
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
      void follower.accept(10)
      await follower.apply(10)
      await follower.compact({
        async midway() {
          void follower.install(20)
          void follower.accept(12)
          await follower.apply(12)
        },
      })
      // The installation is visible now, but not durable.
      await follower.until(() => follower.boundary === 20)
      if (follower.boundary === 20) await Promise.all([follower.accept(21), follower.apply(21)])
    },
    leaves: { snapshots: [10, 20], boundary: 20 },
    reaches: ['a start ignores a snapshot that is not installed'],
  },
  ...interruptedTransfers(withSnapshots),
}

testFollower(
  { name: 'a Paxos follower', Follower: PaxosFollower, nothing, runLeader: PaxosLeader.run },
  scenarios,
)
