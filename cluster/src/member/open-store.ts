/** Opens a member's store for its protocol. */

import { LogNotFoundError } from 'holdfast'
import type { Protocol } from 'holdfast/internal'
import type { StoreSettings } from '../context/driver.ts'
import { PaxosStore } from '../paxos/store.ts'
import { RaftStore } from '../raft/store.ts'
import type { MemberStore } from '../replication/driver-setup.ts'

const createAdvice =
  'On the first start, create the store with `holdfast init` or ' +
  "`create: 'if-cluster-is-new'` unless it is a sole founder. If this member has ever run, do neither: replace " +
  'it with a member that has a new id, or restore a survivor or a backup if the others have no quorum'

/**
 * @throws {LogNotFoundError} If `directory` has no store, and none may be created.
 * @throws {IdentityMismatchError} If the directory holds another kind of store, or one of the other protocol.
 * @throws {InvalidArgumentError} If the directory holds an unfinished restore.
 */
export function openStore(protocol: Protocol, directory: string, settings: StoreSettings): MemberStore {
  try {
    // A member repairs a missing segment when it needs the entries, as it does a corrupt one.
    const options = { ...settings, allowMissingSegments: true }
    return protocol === 'raft' ? new RaftStore(directory, options) : new PaxosStore(directory, options)
  } catch (error) {
    if (!(error instanceof LogNotFoundError)) throw error
    // The store's message recommends `create: true`, which is not a valid option for a member.
    const message = `No log found in ${directory}: check that the volume is mounted. ${createAdvice}`
    throw new LogNotFoundError(settings.name, message)
  }
}
