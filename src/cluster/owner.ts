/** Whose storage it is: noted in the log's metadata when a member is opened for the first time. */

import { InvalidArgumentError } from '../base/index.ts'
import { type Codec, createCborCodec } from '../codec/index.ts'
import type { LogStore } from '../log/index.ts'
import type { RaftStorage } from '../raft/index.ts'
import { ForeignMemberError } from './errors.ts'
import type { Membership } from './membership.ts'

export interface Owner {
  readonly cluster: string
  readonly id: number
  /** At random: another storage of the same member is not the one that has voted. */
  readonly storageId: number
  /** It was restored from a backup of this member, and no cluster has begun with it yet. */
  readonly isRestored?: boolean
  /** With whom the cluster began, if it began with a backup: earlier changes of the members are those of the old cluster. */
  readonly begun?: Membership
}

export const ownerKey = 'cluster.member'
export const ownerCodec: Codec<Owner> = createCborCodec<Owner>()

function ownerIn(log: LogStore, key: string): Owner | undefined {
  const noted = log.getMeta(key)
  return noted && ownerCodec.decode(noted)
}

/** Whether another member has the storage that it had when `log` first noted it, which is now if it never did. */
export function hasSameStorage(log: LogStore, member: Owner): boolean {
  const key = `${ownerKey}.${member.id}`
  const found = ownerIn(log, key)
  // A backup may begin a new cluster, with others of the same ids.
  if (found?.cluster === member.cluster) return found.storageId === member.storageId
  log.commit([{ kind: 'setMeta', key, value: ownerCodec.encode(member) }])
  return true
}

interface Claim extends Pick<Owner, 'cluster' | 'id'> {
  readonly storage: RaftStorage
  readonly random: () => number
  readonly members: ReadonlyMap<number, string>
}

/** @throws {ForeignMemberError} it is somebody else's @throws {InvalidArgumentError} a cluster cannot begin so with a backup */
export function claim({ storage, cluster, id, members, random }: Claim): Owner {
  const { log } = storage.log
  const found = ownerIn(log, ownerKey)
  if (found === undefined ? storage.log.lastIndex === 0 : found.isRestored) {
    if (found?.cluster === cluster)
      throw refused('cluster', `"${cluster}" is the old one: give it a new name`)
    if (found && !(members.size === 1 && members.has(id)))
      throw refused(
        'members',
        `begin with member ${id} alone, and add the others, with empty stores, when it runs`,
      )
    const index = Math.max(storage.log.lastIndex, storage.snapshots.list()[0]?.index ?? 0)
    const owner = {
      cluster,
      id,
      storageId: random(),
      ...(found && { begun: { index, members, removed: [] } }),
    }
    log.commit([{ kind: 'setMeta', key: ownerKey, value: ownerCodec.encode(owner) }])
    return owner
  }
  if (found?.cluster === cluster && found.id === id) return found
  throw new ForeignMemberError(show({ cluster, id }), found === undefined ? 'another program' : show(found))
}

function refused(argument: string, why: string): InvalidArgumentError {
  return new InvalidArgumentError(argument, `Cannot begin a cluster with this backup: ${why}`)
}

function show({ cluster, id }: Pick<Owner, 'cluster' | 'id'>): string {
  return `member ${id} of cluster "${cluster}"`
}
