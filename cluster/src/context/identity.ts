/** Binds a store to one member of one cluster. The identity is written to the log metadata on first open. */

import {
  type Codec,
  createCborCodec,
  FormatVersionError,
  type HoldfastError,
  IdentityMismatchError,
  InvalidArgumentError,
  type LogStore,
} from 'holdfast'
import { type Protocol, recordKind, writeReserved } from 'holdfast/internal'
import type { MachineTraits } from '../replica/index.ts'
import { encodeRevisionJump, type ReplicaRuntime } from '../replica/index.ts'
import type { ProtocolStore } from './driver.ts'
import { MemberRemovedError, StaleStoreError, StateDivergedError } from './errors.ts'
import type { Clock } from './member-tuning.ts'
import { type ClusterMembership, formatMemberList, isSoleFounder } from './membership.ts'
import type { MemberRun, PeerRecord } from './peer-report.ts'
import { revisionFloor } from './revision-floor.ts'

/** Version of the cluster's stored records: the identity, the membership and its changes. */
const formatVersion = 7
/** Number of recent run ids to keep. Older runs can be checked only by their start count. */
const maxRunIds = 32

/** The reason why a store must not run again, unless an operator reinstates it. */
export type Retirement =
  | { readonly kind: 'removed' }
  | { readonly kind: 'stale'; readonly witness: number; readonly evidence: string }
  | { readonly kind: 'diverged'; readonly index: number }

/**
 * Records that a peer reported this store as stale, which has suspended the member. It identifies the peer's
 * store and run, so that the suspension can end if that peer returns on a different volume.
 */
export interface Suspension extends Pick<PeerRecord, 'storageId' | 'starts' | 'runId'> {
  readonly id: number
  readonly evidence: string
}

export interface MemberIdentity extends Pick<MemberRun, 'starts' | 'runIds' | 'startIndexes'> {
  /** Format version of the store's cluster records. */
  readonly formatVersion: number
  readonly protocol: Protocol
  readonly clock: Clock
  readonly cluster: string
  readonly id: number
  /** Random id of the store, which lets peers detect a member that has lost its disk and its votes. */
  readonly storageId: number
  /** Unique id of the cluster, once this member has founded or joined it. */
  readonly clusterId?: string
  /** The only cluster id to which this founder may agree. */
  readonly proposedId?: string
  readonly retirement?: Retirement
  readonly suspensions?: readonly Suspension[]
  /** Whether the store was restored from a backup and is waiting to bootstrap a new cluster. */
  readonly isRestored?: boolean
  /**
   * Founding membership, absent on members that joined later. After a restore from backup, changes up to its
   * index belong to the old cluster and are ignored.
   */
  readonly bootstrapMembership?: ClusterMembership
}

export const identityKey = 'holdfast.cluster.member'
export const peerRecordsKey = 'holdfast.cluster.peers'
export const identityCodec: Codec<MemberIdentity> = createCborCodec<MemberIdentity>()

/** The identity of an open store. */
export class StoredIdentity {
  readonly runId: number
  readonly run: MemberRun
  readonly #log: LogStore
  #current: MemberIdentity

  /** Durably records a new run, before any peer can learn of it. */
  constructor(store: ProtocolStore, stored: MemberIdentity, runId: number) {
    const history = {
      starts: stored.starts + 1,
      runIds: [runId, ...stored.runIds].slice(0, maxRunIds),
      startIndexes: [store.replicaLog.lastIndex, ...stored.startIndexes].slice(0, maxRunIds),
    }
    this.runId = runId
    this.run = { ...history, storageId: stored.storageId, startTerm: store.term }
    this.#log = store.logStore
    this.#current = stored
    this.update(history)
  }

  get current(): MemberIdentity {
    return this.#current
  }

  /** The changes are durable when the call returns. */
  update(changes: Partial<MemberIdentity>): void {
    const next = { ...this.#current, ...changes }
    writeIdentity(this.#log, next)
    this.#current = next
  }

  /**
   * Marks the store as unusable, and returns the error to throw. The mark is durable, because the peers that
   * detected the problem may be down at the next start.
   */
  retire(retirement: Retirement): Error {
    this.update({ retirement })
    return retirementError(this.#current.id, retirement)
  }
}

/** Returns the error with which a retired store refuses to open. */
export function retirementError(id: number, retirement: Retirement): HoldfastError {
  if (retirement.kind === 'removed') return new MemberRemovedError(id)
  if (retirement.kind === 'diverged') return new StateDivergedError(id, retirement.index)
  return new StaleStoreError(id, `according to member ${retirement.witness}, ${retirement.evidence}`)
}

/** @throws {FormatVersionError} If the cluster records have another format version. */
export function readIdentity(log: LogStore): MemberIdentity | undefined {
  const bytes = log.getMeta(identityKey)
  const stored = bytes && identityCodec.decode(bytes)
  if (stored !== undefined && stored.formatVersion !== formatVersion)
    throw new FormatVersionError(log.name, stored.formatVersion, formatVersion, 'the cluster metadata')
  return stored
}

/**
 * Writes the identity, which is durable when the call returns. The same commit records the kind of the store
 * (Raft or Paxos), because a member that is waiting for its first snapshot has not yet written anything
 * through its engine's storage.
 */
export function writeIdentity(log: LogStore, identity: MemberIdentity): void {
  log.writeSync([recordKind(identity.protocol), writeReserved(identityKey, identityCodec.encode(identity))])
}

/** Describes each mark that retires or suspends the member. */
export function listMarks({ retirement, suspensions = [] }: MemberIdentity): string[] {
  const marks = suspensions.map(({ id, evidence }) => `suspended: according to member ${id}, ${evidence}`)
  if (retirement?.kind === 'removed') marks.push('removed from the cluster')
  if (retirement?.kind === 'diverged')
    marks.push(`diverged: a majority had another checksum at index ${retirement.index}`)
  if (retirement?.kind === 'stale')
    marks.push(`stale: according to member ${retirement.witness}, ${retirement.evidence}`)
  return marks
}

export function withoutMarks({ retirement, suspensions, ...identity }: MemberIdentity): MemberIdentity {
  return identity
}

/** The member from which a backup was taken. */
export type BackupOrigin = Pick<MemberIdentity, 'protocol' | 'clock' | 'cluster' | 'id'>

/**
 * Durably marks a store as restored, so that the next member to open it founds a new cluster. The store
 * either holds the snapshot from a backup, or is a copy of a stopped member's store.
 */
export async function markRestored(store: ProtocolStore, origin: BackupOrigin): Promise<void> {
  await store.adoptSnapshot()
  const noRuns = { storageId: 0, starts: 0, runIds: [], startIndexes: [] }
  writeIdentity(store.logStore, { ...origin, ...noRuns, formatVersion, isRestored: true })
}

interface ClaimOptions extends Pick<MemberIdentity, 'cluster' | 'id' | 'clock'> {
  readonly store: ProtocolStore
  readonly machine: Pick<MachineTraits, 'minVersion'>
  readonly runtime: Pick<ReplicaRuntime, 'wallTime'>
  readonly random: () => number
  readonly members: ReadonlyMap<number, string>
}

/**
 * Assigns an empty or restored store to this member, or verifies that the store already belongs to it.
 *
 * @throws {FormatVersionError} If the cluster records have another format version.
 * @throws {IdentityMismatchError} If the store belongs to another member, cluster, protocol or program.
 * @throws {InvalidArgumentError} If the store has another `clock`, if a restored store is opened with the old
 *   cluster name, or if this member is not its only initial member.
 * @throws {MemberRemovedError} If the member has learned of its removal.
 * @throws {StaleStoreError} If its peers have found the store to be stale.
 * @throws {StateDivergedError} If its state had diverged in an earlier run.
 */
export function claimStore(options: ClaimOptions): StoredIdentity {
  const { store, random } = options
  const stored = readIdentity(store.logStore)
  if (stored !== undefined && stored.clock !== options.clock)
    throw new InvalidArgumentError(
      'clock',
      `Cannot change \`clock\` to "${options.clock}": this store's cluster uses "${stored.clock}", and every TTL depends on it. Pass \`clock: '${stored.clock}'\``,
    )
  if (stored?.isRestored) prepareRestored(options, stored)
  const isNew = stored === undefined ? store.replicaLog.lastIndex === 0 : stored.isRestored
  return new StoredIdentity(
    store,
    isNew ? createIdentity(options) : verifyIdentity(options, stored),
    random(),
  )
}

function createIdentity({ store, cluster, id, clock, members, random }: ClaimOptions): MemberIdentity {
  const founding = { index: Math.max(store.replicaLog.lastIndex, 1), members, learners: [], removed: [] }
  const identity = {
    formatVersion,
    protocol: store.protocol,
    clock,
    cluster,
    id,
    storageId: random(),
    starts: 0,
    runIds: [],
    startIndexes: [],
  }
  return members.has(id) ? { ...identity, bootstrapMembership: founding } : identity
}

function verifyIdentity(
  { store: { protocol }, cluster, id, members }: ClaimOptions,
  stored: MemberIdentity | undefined,
): MemberIdentity {
  if (stored?.cluster !== cluster || stored.id !== id || stored.protocol !== protocol)
    throw new IdentityMismatchError(
      'the store',
      `it belongs to ${stored ? formatIdentity(stored) : 'another program'}, expected ` +
        `${formatIdentity({ protocol, cluster, id })}. Check the directory, id, cluster and protocol options`,
    )
  if (stored.retirement) throw retirementError(id, stored.retirement)
  const founders = formatMemberList(stored.bootstrapMembership?.members ?? new Map())
  if (stored.clusterId !== undefined || founders === (members.has(id) ? formatMemberList(members) : ''))
    return stored
  const purpose = founders ? `found a cluster of [${founders}]` : 'join an existing cluster'
  throw new InvalidArgumentError(
    'members',
    `Cannot change \`members\` during bootstrap: this store was created to ${purpose}. Restore the option, or delete the store`,
  )
}

function prepareRestored(
  { store, cluster, id, members, machine, runtime }: ClaimOptions,
  stored: MemberIdentity,
): void {
  if (stored.cluster === cluster)
    throw bootstrapError('cluster', `"${cluster}" is the name of the old cluster. Choose a new name`)
  if (!isSoleFounder(members, id))
    throw bootstrapError(
      'members',
      `\`members\` must list only member ${id}. Restore on one host only, because each restored store starts a cluster of its own. ` +
        'Delete any that you restored on other hosts, and add those members with empty stores once this one is running',
    )
  store.beginRestored(encodeRevisionJump(revisionFloor(runtime.wallTime()), machine.minVersion))
  // The new cluster may reuse the old member ids.
  store.logStore.writeSync([writeReserved(peerRecordsKey, undefined)])
}

function bootstrapError(argument: string, detail: string): InvalidArgumentError {
  return new InvalidArgumentError(argument, `Cannot bootstrap a cluster from this restored store: ${detail}`)
}

function formatIdentity({
  protocol,
  cluster,
  id,
}: Pick<MemberIdentity, 'protocol' | 'cluster' | 'id'>): string {
  return `${protocol} member ${id} of cluster "${cluster}"`
}
