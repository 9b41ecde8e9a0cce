/** The scenarios that are the same for a Raft and a Paxos follower. */
import type { SimulatedDisk } from '../../../src/api/disk.ts'
import type { Transfer } from './base-follower.ts'
import type { Scenario } from './follower-trial.ts'

interface Steps {
  readonly disk: SimulatedDisk
  apply(index: number): Promise<void>
  compact(options?: Transfer & { keepPrevious?: boolean }): Promise<void>
  install(index: number, transfer?: Transfer): Promise<void>
  close(): Promise<void>
}

/** @param withSnapshots Returns a preparation that leaves 8 entries, and a snapshot at each of `indexes`. */
type Scenarios = <Follower extends Steps>(
  withSnapshots: (...indexes: number[]) => (follower: Follower) => Promise<void>,
) => Record<string, Scenario<Follower, never>>

export const compactions: Scenarios = (withSnapshots) => ({
  'the first compaction': {
    prepare: withSnapshots(),
    async run(follower) {
      await follower.apply(7)
      await follower.compact()
    },
    leaves: { snapshots: [7], boundary: 0 },
    reaches: ['a start removes a partial snapshot'],
  },
  'a later compaction': {
    usually: { machine: 'on disk', journal: 'shared' },
    prepare: withSnapshots(2, 4),
    async run(follower) {
      await follower.apply(7)
      await follower.compact()
    },
    leaves: { snapshots: [4, 7], boundary: 4 },
    reaches: ['the follower goes on after an error', 'the follower reopens after an error'],
    reachesOnDisk: ['a start finds the state ahead of its snapshot'],
  },
  'a compaction that keeps one snapshot': {
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.apply(7)
      await follower.compact({ keepPrevious: false })
    },
    leaves: { snapshots: [7], boundary: 7 },
    reaches: ['a start removes a partial snapshot'],
  },
})

export const interruptedTransfers: Scenarios = (withSnapshots) => ({
  'a stalled transfer': {
    prepare: withSnapshots(4),
    async run(follower) {
      const deposed = new AbortController()
      await follower.install(12, {
        outcome: 'stalls',
        signal: deposed.signal,
        async midway() {
          void follower.install(20)
          await follower.disk.idle().finally(() => deposed.abort())
        },
      })
    },
    leaves: { snapshots: [4, 20], boundary: 20 },
    reaches: ['a signal aborts a call'],
  },
  'a close during a transfer': {
    usually: { machine: 'in memory', journal: 'own' },
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.apply(7)
      await follower.install(12, {
        outcome: 'stalls',
        async midway() {
          void follower.compact({ outcome: 'stalls' })
          await follower.disk.idle().finally(() => follower.close())
        },
      })
    },
    leaves: { snapshots: [4], boundary: 4 },
    reaches: ['close() ends a call'],
  },
  'sources that fail or end early': {
    usually: { machine: 'in memory', journal: 'own' },
    prepare: withSnapshots(4),
    async run(follower) {
      await follower.apply(7)
      await follower.compact({ outcome: 'fails' })
      await follower.install(12, { outcome: 'fails' })
      await follower.install(12, { outcome: 'ends early' })
    },
    leaves: { snapshots: [4], boundary: 4 },
    reaches: ['a source fails', 'a source ends early'],
  },
})
