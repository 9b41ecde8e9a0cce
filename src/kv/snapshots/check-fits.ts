import { SnapshotError } from '../../base/index.ts'
import type { StateBackend } from '../backend.ts'
import { DivergenceError, StateIdentityMismatchError } from '../errors.ts'
import type { SnapshotManifest } from './manifest.ts'
import { snapshotMismatch } from './manifest-codec.ts'

/**
 * Whether a snapshot can take the place of the present state; one of the very same position can.
 * @throws {StateIdentityMismatchError} @throws {SnapshotError} `stale`, `mismatch`
 * @throws {DivergenceError} it is of the same index, and of another log
 */
export function checkFits(backend: StateBackend, manifest: SnapshotManifest): void {
  const { clusterId, isTtlEnabled } = backend.format
  if (manifest.clusterId !== clusterId || manifest.isTtlEnabled !== isTtlEnabled) {
    const theirs = `cluster ${JSON.stringify(manifest.clusterId)}, times to live ${manifest.isTtlEnabled ? 'on' : 'off'}`
    throw new StateIdentityMismatchError(backend.name, `snapshot ${manifest.id} is of ${theirs}`)
  }
  if (manifest.kind !== 'stream' && manifest.kind !== backend.native?.kind) {
    throw snapshotMismatch(
      manifest.id,
      `its kind is ${JSON.stringify(manifest.kind)}, which this state machine does not know`,
    )
  }
  const { applied } = backend.metadata
  const { index, term, rollingChecksum } = manifest.applied
  if (index < applied.index) {
    const message = `Cannot install snapshot ${manifest.id}: it is of index ${index}, and ${applied.index} is applied already`
    throw new SnapshotError({ snapshot: manifest.id, kind: 'stale' }, message)
  }
  if (index > applied.index) return
  if (term !== applied.term)
    throw new DivergenceError({ kind: 'term', index, local: applied.term, received: term })
  if (rollingChecksum !== applied.rollingChecksum)
    throw new DivergenceError({
      kind: 'rollingChecksum',
      index,
      local: applied.rollingChecksum,
      received: rollingChecksum,
    })
}
