import type { Path } from '../../../src/base/files/index.ts'
import { type StoreCheck, type VerifyOptions, verifyStores as verify } from '../../../src/cli/check-stores.ts'
import { clusterExtension } from '../../src/cli/tool-extension.ts'

/** Does what `holdfast-cluster verify` does, in this process. */
export function verifyStores(root: Path, options?: VerifyOptions): Promise<StoreCheck[]> {
  return verify(root, { ...options, extension: clusterExtension })
}
