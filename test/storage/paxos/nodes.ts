/** Builds Paxos nodes, and the snapshots that their leaders send. */
import { buffer } from 'node:stream/consumers'
import { expect } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import {
  type Ballot,
  type OpenPaxosStorageOptions,
  PaxosStorage,
  zeroBallot,
} from '../../../src/api/paxos.ts'

export type Storage = PaxosStorage<string>

export const round = (n: number): Ballot => ({ ...zeroBallot, n, pid: 1 })

/** Accepts one entry for each letter in round `n`, and decides the first `decided`. */
export function accept(storage: Storage, n: number, letters: string, decided: number): Storage {
  storage.writeAtomically([
    { kind: 'setPromise', ballot: round(n) },
    { kind: 'setAcceptedRound', ballot: round(n) },
    {
      kind: 'appendOnPrefix',
      from: storage.getDecidedIdx(),
      entries: [...letters.slice(storage.getDecidedIdx())],
    },
    { kind: 'setDecidedIdx', index: decided },
  ])
  return storage
}

export const open = (options: OpenPaxosStorageOptions<string, unknown> = {}): Storage =>
  PaxosStorage.open('/node', { fileSystem: new SimulatedDisk(), create: true, ...options })

export const attach = (storage: Storage, upTo: number) =>
  storage.attachStateMachine({ durableApplied: () => ({ upTo }) })

/** Returns what a leader in round `n` sends for a snapshot of `letters`. */
export async function leaderSnapshot(n: number, letters: string) {
  using leader = accept(open(), n, letters, letters.length)
  const info = await leader.compact({ upTo: letters.length, control: Uint8Array.of(7) }, Buffer.from(letters))
  if (info === undefined) expect.unreachable()
  expect(leader.newestSnapshot()).toEqual(info)
  return [{ ...info, ballot: round(n) }, await buffer(leader.snapshots.open(info.id))] as const
}
