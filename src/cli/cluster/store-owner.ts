import { identityCodec, identityKey, type MemberIdentity } from '../../cluster/index.ts'
import type { LogView } from '../../storage/log/index.ts'
import { readMeta } from '../stores/store.ts'

/** Returns the cluster member that wrote the log, if one did. */
export function readOwner(view: LogView): MemberIdentity | undefined {
  return readMeta(view, identityKey, identityCodec.decode)
}
