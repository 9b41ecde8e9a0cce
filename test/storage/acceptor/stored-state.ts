/** Reads what an acceptor has stored from its log, without the acceptor. */
import { type LogStore, openLog, openSharedLog, SharedJournal } from 'holdfast'
import type { SimulatedDisk } from 'holdfast/disk'
import { readU64 } from 'holdfast/internal'
import type { Ballot } from 'holdfast/paxos'

export interface StoredState {
  readonly promise: Ballot
  readonly round: Ballot
  readonly decided: number
  readonly length: number
  /** The index of the first of `entries`. */
  readonly from: number
  readonly entries: readonly string[]
}

export const storeDirectory = '/node'
export const groupName = 'group'

/** What an applier adds to a command. */
const headerBytes = 26

/** Returns the command of an entry, or '' for an empty entry. */
const textOf = (entry: Uint8Array): string => Buffer.from(entry).toString('latin1', headerBytes)

/** Returns the size of entries as `maxUndecidedBytes` counts it. */
export const sizeOf = (texts: readonly string[]): number =>
  texts.reduce((bytes, { length }) => bytes + 256 + (length && length + headerBytes), 0)

/** @param skipped The number of entries that the caller does not need. */
export function stateOf(log: LogStore, skipped = 0): StoredState {
  const field = (key: string, at: number): number => {
    const bytes = log.getMeta(`holdfast.paxos.${key}`)
    return bytes === undefined ? 0 : readU64(bytes, 8 * at)
  }
  const ballot = (key: string): Ballot => ({
    configId: field(key, 0),
    n: field(key, 1),
    priority: field(key, 2),
    pid: field(key, 3),
  })
  const from = Math.min(Math.max(log.firstIndex, skipped), log.nextIndex)
  return {
    promise: ballot('promise'),
    round: ballot('accepted_round'),
    decided: field('decided_idx', 0),
    length: log.nextIndex,
    from,
    entries: log.read(from, log.nextIndex).map(textOf),
  }
}

/** Returns what a power failure would leave if no unflushed change survived. */
export function durableStateOf(disk: SimulatedDisk, isShared: boolean): StoredState {
  const fileSystem = disk.crash({ unsynced: 'lost' })
  fileSystem.capacityBytes = Number.POSITIVE_INFINITY
  const options = { fileSystem, segmentBytes: segmentBytesOf(isShared) }
  const owner = isShared ? SharedJournal.open(storeDirectory, options) : openLog(storeDirectory, options)
  return stateOf(owner instanceof SharedJournal ? openSharedLog(owner, groupName) : owner)
}

/** Small, so that a history fills several segments. */
export const segmentBytesOf = (isShared: boolean): number => (isShared ? 32_768 : 8192)
