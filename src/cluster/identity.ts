/** Binds a store to one member of one cluster. The identity is written to the log metadata on first open. */

import { FormatVersionError, InvalidArgumentError } from '../base/index.ts'
import { type Codec, createCborCodec } from '../codec/index.ts'
import type { LogStore } from '../log/index.ts'
import type { RaftStorage } from '../raft/index.ts'
import { IdentityMismatchError } from './errors.ts'
import type { ClusterMembership } from './membership.ts'

/** Version of the cluster's stored records: the identity, the membership and its changes. */
const formatVersion = 3

export interface MemberIdentity {
  /** Format version of the store's cluster records. Absent in version 1, and in the identities of peers. */
  readonly formatVersion?: number
  readonly cluster: string
  readonly id: number
  /** Random id of the store, which lets peers detect a member that has lost its disk and its votes. */
  readonly storageId: number
  /** Whether the store was restored from a backup and is waiting to bootstrap a new cluster. */
  readonly isRestored?: boolean
  /**
   * Founding membership, absent on members that joined later. After a restore from backup, changes up to its
   * index belong to the old cluster and are ignored.
   */
  readonly bootstrapMembership?: ClusterMembership
}

export const identityKey = 'cluster.member'
export const identityCodec: Codec<MemberIdentity> = createCborCodec<MemberIdentity>()

function readIdentity(log: LogStore, key: string): MemberIdentity | undefined {
  const bytes = log.getMeta(key)
  return bytes && identityCodec.decode(bytes)
}

/** Returns whether a peer's storage id matches the recorded one. Records the id durably on first contact. */
export function verifyPeerIdentity(log: LogStore, member: MemberIdentity): boolean {
  const key = `${identityKey}.${member.id}`
  const stored = readIdentity(log, key)
  // Ignore records of another cluster: one bootstrapped from a backup may reuse the old member ids.
  if (stored?.cluster === member.cluster) return stored.storageId === member.storageId
  log.commit([{ kind: 'setMeta', key, value: identityCodec.encode(member) }])
  return true
}

interface ClaimOptions extends Pick<MemberIdentity, 'cluster' | 'id'> {
  readonly storage: RaftStorage
  readonly random: () => number
  readonly members: ReadonlyMap<number, string>
}

/**
 * Assigns an empty or restored store to this member, or verifies that the store already belongs to it.
 *
 * @throws {FormatVersionError} If the cluster records have another format version.
 * @throws {IdentityMismatchError} If the store belongs to another member, cluster or program.
 * @throws {InvalidArgumentError} If a restored store is opened with the old cluster name, or if this member
 *   is not its only initial member.
 */
export async function claimStore({
  storage,
  cluster,
  id,
  members,
  random,
}: ClaimOptions): Promise<MemberIdentity> {
  const log = storage.logStore
  const stored = readIdentity(log, identityKey)
  if (stored !== undefined && stored.formatVersion !== formatVersion)
    throw new FormatVersionError(log.name, stored.formatVersion ?? 1, formatVersion, 'the cluster metadata')
  if (stored === undefined ? storage.log.lastIndex === 0 : stored.isRestored) {
    if (stored?.cluster === cluster)
      throw bootstrapError('cluster', `"${cluster}" is the name of the old cluster. Choose a new name`)
    if (stored && !(members.size === 1 && members.has(id)))
      throw bootstrapError(
        'members',
        `\`members\` must list only member ${id}. Add the others with empty stores once it is running`,
      )
    if (stored) await installNewerSnapshot(storage)
    const index = Math.max(storage.log.lastIndex, 1)
    const identity = {
      formatVersion,
      cluster,
      id,
      storageId: random(),
      ...(members.has(id) && { bootstrapMembership: { index, members, removed: [] } }),
    }
    log.commit([{ kind: 'setMeta', key: identityKey, value: identityCodec.encode(identity) }])
    return identity
  }
  if (stored?.cluster === cluster && stored.id === id) return stored
  throw new IdentityMismatchError(
    formatIdentity({ cluster, id }),
    stored === undefined ? 'another program' : formatIdentity(stored),
  )
}

/** Completes an install that was in progress during the backup, since no leader will repeat it. */
async function installNewerSnapshot(storage: RaftStorage): Promise<void> {
  const { info } = await storage.snapshots.latestUsable()
  if (info !== undefined && storage.log.match(info).kind !== 'same') storage.log.installSnapshot(info)
}

function bootstrapError(argument: string, detail: string): InvalidArgumentError {
  return new InvalidArgumentError(argument, `Cannot bootstrap a cluster from this backup: ${detail}`)
}

function formatIdentity({ cluster, id }: Pick<MemberIdentity, 'cluster' | 'id'>): string {
  return `member ${id} of cluster "${cluster}"`
}
