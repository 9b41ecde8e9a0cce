/**
 * A member's records in its storage. One log spans all configurations, and the stored promise names the
 * current one, so that a single atomic write moves the member to the next.
 */
import assert from 'node:assert/strict'
import { FormatVersionError, IdentityMismatchError } from '../base/index.ts'
import { createCborCodec } from '../codec/index.ts'
import type { Ballot, PaxosOp, PaxosStorage } from '../paxos/index.ts'

type Storage = PaxosStorage<Uint8Array>

interface Owner {
  readonly cluster: string
  readonly id: number
  /** The IDs of the first configuration, or none if this member joined later. */
  readonly founders: readonly number[]
  /** Random ID of the store, which lets peers detect a member that has lost its promises. */
  readonly storageId: number
}

interface OwnerRecord extends Owner {
  readonly formatVersion: number
  readonly starts: number
}

export interface ConfigurationStart {
  readonly configurationId: number
  /** The replica index of the stop sign that ended the previous configuration. */
  readonly index: number
}

const formatVersion = 1
/** `holdfast restore` deletes this record, so that no member runs on a store that lacks later promises. */
export const ownerKey = 'paxos.member'
const ownerCodec = createCborCodec<OwnerRecord>()
const startsKey = 'paxos.configurations'
const startsCodec = createCborCodec<ConfigurationStart[]>()

/**
 * Assigns an empty store to `owner`, or verifies its owner, and durably counts this start.
 *
 * @throws {IdentityMismatchError} If it belongs to another member, cluster, configuration or program.
 */
export function claimPaxosStore(storage: Storage, owner: Owner): OwnerRecord {
  const { log } = storage
  const bytes = log.getMeta(ownerKey)
  if (bytes === undefined && (log.nextIndex > 0 || storage.getPromise()))
    throw new IdentityMismatchError(describe(owner), 'another program, or was restored from a backup')
  const stored = bytes ? ownerCodec.decode(bytes) : { ...owner, formatVersion, starts: 0 }
  if (stored.formatVersion !== formatVersion)
    throw new FormatVersionError(log.name, stored.formatVersion, formatVersion, 'the member record')
  if (describe(stored) !== describe(owner)) throw new IdentityMismatchError(describe(owner), describe(stored))
  const record = { ...stored, starts: stored.starts + 1 }
  log.commit([{ kind: 'setMeta', key: ownerKey, value: ownerCodec.encode(record) }], 'set_metadata')
  // A member that joins later is in configuration 0 until it receives a snapshot.
  if (!storage.getPromise()) storage.setPromise(firstBallot(owner.founders.length > 0 ? 1 : 0))
  return record
}

function describe({ cluster, id, founders }: Owner): string {
  const origin = founders.length > 0 ? `founded by members ${founders.join(', ')}` : 'joined later'
  return `member ${id} of cluster "${cluster}" (${origin})`
}

/** Returns whether a peer still has the store that it had on first contact, which is recorded durably. */
export function verifyPeerStore({ log }: Storage, id: number, storageId: number): boolean {
  const [key, value] = [`${ownerKey}.${id}`, Buffer.from(`${storageId}`)]
  const stored = log.getMeta(key)
  if (stored === undefined) log.commit([{ kind: 'setMeta', key, value }], 'set_metadata')
  return value.equals(stored ?? value)
}

export function storedPromise(storage: Storage): Ballot {
  return storage.getPromise() ?? assert.fail('a claimed store has a promise')
}

export function isStopSignDecided(storage: Storage): boolean {
  return storage.getDecidedIdx() > storage.log.nextIndex
}

/** Replaces a decided stop sign with the replica entry that it carries, and enters the next configuration. */
export function passStopSign(storage: Storage): void {
  const stopSign = storage.getStopsign()
  assert(stopSign?.metadata, 'a stop sign carries a membership entry')
  const start = { configurationId: stopSign.nextConfig.configurationId, index: storage.getDecidedIdx() }
  enterConfiguration(storage, start, [{ kind: 'appendEntry', entry: stopSign.metadata }])
}

/** Enters a later configuration with an empty log that follows the received snapshot. */
export function skipToSnapshot(storage: Storage, start: ConfigurationStart): void {
  const { index } = start
  enterConfiguration(storage, start, [
    { kind: 'appendOnPrefix', from: storage.getDecidedIdx(), entries: [] },
    { kind: 'setDecidedIdx', index },
    { kind: 'trim', upTo: index },
    { kind: 'setCompactedIdx', index },
  ])
}

/** Returns the start of the current configuration. */
export function storedStart(storage: Storage): ConfigurationStart {
  const { configId } = storedPromise(storage)
  const bytes = storage.log.getMeta(startsKey)
  const start = bytes && startsCodec.decode(bytes).find(({ configurationId }) => configurationId === configId)
  return start ?? { configurationId: configId, index: 0 }
}

function enterConfiguration(
  storage: Storage,
  start: ConfigurationStart,
  operations: readonly PaxosOp<Uint8Array, unknown>[],
): void {
  const ballot = firstBallot(start.configurationId)
  // Keep the current start as well, because the atomic write may fail.
  storage.log.defer(
    [{ kind: 'setMeta', key: startsKey, value: startsCodec.encode([storedStart(storage), start]) }],
    'set_metadata',
  )
  storage.writeAtomically([
    ...operations,
    { kind: 'setStopsign', stopsign: undefined },
    { kind: 'setPromise', ballot },
    { kind: 'setAcceptedRound', ballot },
  ])
}

function firstBallot(configId: number): Ballot {
  return { configId, n: 0, priority: 0, pid: 0 }
}
