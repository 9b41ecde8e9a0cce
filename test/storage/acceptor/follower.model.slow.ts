/**
 * Crashes an `Acceptor` with its `Applier`, and fails it, at every system call of a new round, a compaction, an
 * installation and a restore. In addition to the checks of `follower-trial.ts`:
 *
 * - Even before it recovers, it has every promise, round, entry and installation that it has acknowledged.
 * - It has a round only with the whole log of that round, and gives up an old log only for decided entries.
 * - Neither its decided index nor its state on disk gets ahead of its promise or its entries.
 * - A recovery changes nothing but the decided index, and deletes the snapshots that are not installed.
 * - Its state, time and revision are those of the leader after the same number of entries.
 */
import { compactions, interruptedTransfers } from '../model/follower-scenarios.ts'
import { type Scenario, testFollower } from '../model/follower-trial.ts'
import { Follower, nothing, type RareAcceptorState } from './follower.ts'
import { Leader } from './follower-leader.ts'

/** Leaves 8 entries, and a snapshot at each of `indexes`. */
const withSnapshots =
  (...indexes: number[]) =>
  async (follower: Follower) => {
    await follower.accept(8)
    for (const upTo of indexes) {
      await follower.apply(upTo)
      await follower.compact()
    }
  }

/** Leaves the log of a deposed leader, which differs from the leader's in `[from, end)`. */
const withDeposedLog = (from: number, end: number) => async (follower: Follower) => {
  await withSnapshots(4)(follower)
  await follower.diverge(from, end)
}

const scenarios: Record<string, Scenario<Follower, RareAcceptorState>> = {
  'a new round that arrives in pieces': {
    usually: { machine: 'in memory', journal: 'shared' },
    prepare: withDeposedLog(10, 15),
    // No decided entry contradicts the old log or reaches its end, so that log must stay until the last piece.
    run: (follower) => follower.accept(16, { decided: 10, limit: 3 }),
    leaves: { snapshots: [4], boundary: 0 },
    reaches: ['a start finds a promise without its round'],
  },
  'a new round whose decided entries contradict the old one': {
    usually: { machine: 'on disk', journal: 'own' },
    prepare: withDeposedLog(8, 15),
    async run(follower) {
      follower.slowDownLog()
      await follower.accept(16, { decided: 13, limit: 3 })
      await follower.flushState()
    },
    leaves: { snapshots: [4], boundary: 0 },
    reaches: [
      'a start finds decided entries under an old round',
      'a start finds the log of an old round cut short',
    ],
  },
  'a new round whose decided entries pass the end of the old one': {
    prepare: withSnapshots(4),
    run: (follower) => follower.accept(20, { decided: 18, limit: 6 }),
    leaves: { snapshots: [4], boundary: 0 },
    reaches: ['a start finds decided entries under an old round'],
  },
  'a new round with the entries of the old one': {
    usually: { machine: 'on disk', journal: 'own' },
    needsDisk: true,
    prepare: withDeposedLog(12, 12),
    async run(follower) {
      follower.slowDownLog()
      // The entries are durable already, but the ballot that has decided them is not.
      void follower.accept(12, { decided: 12 })
      await follower.flushState()
    },
    leaves: { snapshots: [4], boundary: 0 },
    reaches: ['a start finds the state ahead of its snapshot'],
  },
  'an installation during a new round': {
    prepare: withDeposedLog(8, 15),
    run: (follower) => follower.accept(16, { limit: 5, midway: () => follower.install(12) }),
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: ['an installation keeps later entries', 'a start finds a promise without its round'],
  },
  ...compactions(withSnapshots),
  'an installation over divergent entries': {
    usually: { machine: 'on disk', journal: 'own' },
    async prepare(follower) {
      await withSnapshots(2, 4)(follower)
      await follower.diverge(8, 14)
    },
    async run(follower) {
      await follower.install(12)
      await follower.apply(12)
    },
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: [
      'an installation keeps later entries',
      'a start deletes a snapshot that is not installed',
      'a start restores a snapshot',
    ],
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
      await follower.apply(14)
    },
    leaves: { snapshots: [4, 12], boundary: 12 },
    reaches: ['a start restores a snapshot'],
  },
  'a state that is ahead of the decided index': {
    usually: { machine: 'on disk', journal: 'shared' },
    needsDisk: true,
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.apply(7)
      await follower.flushState()
    },
    leaves: { snapshots: [4], boundary: 0 },
    reaches: ['a start raises the decided index'],
  },
  'a duplicate snapshot': {
    prepare: async () => undefined,
    async run(follower) {
      follower.slowDownLog()
      await Promise.all([follower.install(12), follower.install(12)])
      void follower.accept(16, { decided: 16 })
      await follower.install(16)
    },
    leaves: { snapshots: [12], boundary: 12 },
    reaches: ['an installation is not needed'],
  },
  'decided entries that overtake a transfer': {
    prepare: withSnapshots(4),
    run: (follower) => follower.install(12, { midway: () => follower.apply(14) }),
    leaves: { snapshots: [4], boundary: 4 },
    reaches: ['an installation is not needed'],
  },
  'overlapping calls': {
    prepare: withSnapshots(4),
    async run(follower) {
      follower.slowDownLog()
      await follower.apply(10)
      await follower.compact({
        async midway() {
          void follower.install(20)
          await follower.apply(12)
        },
      })
      await follower.until(() => follower.boundary === 20)
      if (follower.boundary === 20) await follower.apply(21)
    },
    leaves: { snapshots: [10, 20], boundary: 20 },
    reaches: ['a start deletes a snapshot that is not installed'],
  },
  ...interruptedTransfers(withSnapshots),
}

testFollower({ name: 'an acceptor', Follower, nothing, runLeader: Leader.run }, scenarios)
