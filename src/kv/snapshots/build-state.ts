import { FormatVersionError, SnapshotError } from '../../base/index.ts'
import type { ImageContent, StateBackend, StateBuilder } from '../backend.ts'
import { StreamDecodeError } from '../canonical/decode-state.ts'
import { readState } from '../canonical/read-state.ts'
import type { StateFormat, StateMetadata, StoredCounts } from '../core/values.ts'
import type { InstallDirectory } from './install-directory.ts'
import type { SnapshotManifest } from './manifest.ts'
import { snapshotMismatch } from './manifest-codec.ts'

/**
 * Builds a new state from the snapshot image in `directory`. The result is complete and durable, but the
 * current state stays active until the builder is published.
 *
 * @throws {SnapshotError} With kind `corrupt` or `incomplete` if the image cannot be decoded, or `mismatch`
 *   if it does not match its manifest.
 * @throws {WriteFailedError} If the new state cannot be written.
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
  if (native?.kind !== manifest.kind)
    throw snapshotMismatch(manifest.id, `this backend does not support snapshots of kind ${manifest.kind}`)
  const builder = await native.build(imagePath.absolute)
  return discardOnError(builder, async () => {
    checkContent(manifest, builder)
    await builder.finish(builder.metadata)
  })
}

async function fromStream(backend: StateBackend, directory: InstallDirectory): Promise<StateBuilder> {
  const builder = await backend.build()
  return discardOnError(builder, async () => {
    const content = await readState(directory.blocks(), (rows) => builder.add(rows)).catch((error) => {
      throw toSnapshotError(directory.manifest.id, error)
    })
    checkContent(directory.manifest, content)
    await builder.finish(content.metadata)
  })
}

async function discardOnError(builder: StateBuilder, body: () => Promise<void>): Promise<StateBuilder> {
  try {
    await body()
    return builder
  } catch (error) {
    await builder.discard()
    throw error
  }
}

/** @throws {SnapshotError} With kind `mismatch` if the image does not match its manifest. */
function checkContent(manifest: SnapshotManifest, { metadata, format, counts }: ImageContent): void {
  const declared = summarize(manifest, manifest, manifest)
  const found = summarize(metadata, format, { counts })
  if (declared !== found)
    throw snapshotMismatch(manifest.id, `the manifest declares ${declared}, but the image contains ${found}`)
}

function summarize(
  { applied, membership }: StateMetadata,
  { clusterId, isTtlEnabled }: StateFormat,
  { counts }: { readonly counts: StoredCounts },
): string {
  const { index, term, clock, rollingChecksum } = applied
  const member = membership && [
    membership.at.index,
    membership.at.term,
    Buffer.from(membership.bytes).toString('base64'),
  ]
  const { keys, expiringKeys, bytes } = counts
  return JSON.stringify([
    index,
    term,
    clock,
    rollingChecksum,
    member,
    clusterId,
    isTtlEnabled,
    keys,
    expiringKeys,
    bytes,
  ])
}

function toSnapshotError(id: string, error: unknown): unknown {
  if (!(error instanceof StreamDecodeError)) return error
  if (error.kind === 'version') return new FormatVersionError(id, 2, 1, 'the canonical stream')
  const message = `Cannot use snapshot ${id}: invalid image (${error.message}). Fetch another snapshot`
  return new SnapshotError({ snapshot: id, kind: error.kind }, message, { cause: error })
}
