/** A new state out of an image, beside the present one. */
import { FormatVersionError, SnapshotError } from '../../base/index.ts'
import type { ImageContent, StateBackend, StateBuilder } from '../backend.ts'
import { StreamDefectError } from '../canonical/decode-state.ts'
import { readState } from '../canonical/read-state.ts'
import type { StateFormat, StateHead, StoredCounts } from '../core/values.ts'
import type { InstallDirectory } from './install-directory.ts'
import type { SnapshotManifest } from './manifest.ts'
import { snapshotMismatch } from './manifest-codec.ts'

/**
 * Builds the state of the image in `directory`, complete and durable, and not in use yet.
 * @throws {SnapshotError} `corrupt`, `incomplete`: the image is damaged; `mismatch`: it is not what the manifest says
 * @throws {WriteFailedError}
 */
export async function buildState(backend: StateBackend, directory: InstallDirectory): Promise<StateBuilder> {
  const { manifest } = directory
  return manifest.kind === 'stream' ? fromStream(backend, directory) : fromNative(backend, directory)
}

async function fromNative(
  backend: StateBackend,
  { manifest, imagePath }: InstallDirectory,
): Promise<StateBuilder> {
  const { native } = backend
  if (native?.kind !== manifest.kind) throw snapshotMismatch(manifest.id, `its kind is ${manifest.kind}`)
  const builder = await native.build(imagePath.absolute)
  return discardingOnError(builder, async () => {
    checkContent(manifest, builder)
    await builder.finish(builder.head)
  })
}

async function fromStream(backend: StateBackend, directory: InstallDirectory): Promise<StateBuilder> {
  const builder = await backend.build()
  return discardingOnError(builder, async () => {
    const content = await readState(directory.blocks(), (rows) => builder.add(rows)).catch((error) => {
      throw asSnapshotError(directory.manifest.id, error)
    })
    checkContent(directory.manifest, content)
    await builder.finish(content.head)
  })
}

async function discardingOnError(builder: StateBuilder, body: () => Promise<void>): Promise<StateBuilder> {
  try {
    await body()
    return builder
  } catch (error) {
    await builder.discard()
    throw error
  }
}

/** @throws {SnapshotError} `mismatch`: the label is not that of the content */
function checkContent(manifest: SnapshotManifest, { head, format, counts }: ImageContent): void {
  const said = labelOf(manifest, manifest, manifest)
  const found = labelOf(head, format, { counts })
  if (said !== found) throw snapshotMismatch(manifest.id, `its manifest says ${said}, and in it is ${found}`)
}

function labelOf(
  { applied, membership }: StateHead,
  { clusterId, isTtlEnabled }: StateFormat,
  { counts }: { readonly counts: StoredCounts },
): string {
  const { index, term, clock, chain } = applied
  const member = membership && [
    membership.at.index,
    membership.at.term,
    Buffer.from(membership.bytes).toString('base64'),
  ]
  const { keys, leases, bytes } = counts
  return JSON.stringify([index, term, clock, chain, member, clusterId, isTtlEnabled, keys, leases, bytes])
}

function asSnapshotError(id: string, error: unknown): unknown {
  if (!(error instanceof StreamDefectError)) return error
  if (error.kind === 'version') return new FormatVersionError(id, 2, 1, 'the canonical stream')
  const message = `Cannot use snapshot ${id}: its image has ${error.message}; fetch another`
  return new SnapshotError({ snapshot: id, kind: error.kind }, message, { cause: error })
}
