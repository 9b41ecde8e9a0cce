/** What the commands that read and copy any store need to know about a cluster member's. */
import type { Protocol } from '../../base/index.ts'
import { identityCodec, identityKey, reduceMembership } from '../../cluster/index.ts'
import type { LogView } from '../../storage/log/index.ts'
import { readMeta } from '../stores/store.ts'

export interface StoreOwner {
  readonly protocol: Protocol
  readonly reduceMembership: typeof reduceMembership
  /** The metadata that makes the store found a new cluster when it next opens. */
  readonly restoredIdentity: readonly [key: string, value: Uint8Array]
}

/** Returns `undefined` unless `openMember` wrote the log. */
export function readOwner(view: LogView): StoreOwner | undefined {
  const identity = readMeta(view, identityKey, identityCodec.decode)
  if (identity === undefined) return undefined
  return {
    protocol: identity.protocol,
    reduceMembership,
    restoredIdentity: [identityKey, identityCodec.encode({ ...identity, isRestored: true })],
  }
}
