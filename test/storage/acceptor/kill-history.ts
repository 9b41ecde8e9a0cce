/** What `kill.slow.ts` and its child agree on. */
import { join } from 'node:path'
import { LmdbStateMachine } from 'holdfast/kv'
import { openLmdbLog } from 'holdfast/lmdb'
import { Acceptor } from 'holdfast/paxos'
import { SnapshotStore } from 'holdfast/raft'
import { Applier } from 'holdfast/state-machine'

export const steps = ['accept', 'apply', 'compact', 'install', 'restore'] as const
export type Step = (typeof steps)[number]

export const keyCount = 97

/** @param index The number of entries up to this command. */
export function commandAt(index: number) {
  const value = Buffer.from(`${index} `.repeat(200))
  return { kind: 'put', key: Buffer.of(index % keyCount), value } as const
}

export const timeAt = (index: number): number => 1000 * index

/** Opens an acceptor whose log and state are in LMDB. */
export async function openFollower(directory: string) {
  const log = openLmdbLog(directory, { create: true })
  const acceptor = new Acceptor({ log, snapshots: SnapshotStore.open(join(directory, 'snapshots')) })
  const machine = new LmdbStateMachine(join(directory, 'state'), { create: true })
  return { acceptor, machine, applier: (await Applier.open(acceptor, machine)).applier }
}
