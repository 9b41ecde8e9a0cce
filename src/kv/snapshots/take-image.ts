/** Takes point-in-time images of the state for the snapshot store. */
import { InvalidArgumentError } from '../../base/index.ts'
import type { StateBackend } from '../backend.ts'
import { encodeStateAsync } from '../canonical/encode-state.ts'
import { emptyCounts, type StoredCounts } from '../core/values.ts'
import type { ImageWriting } from './write-image.ts'

interface PinnedImage extends Pick<ImageWriting, 'label' | 'chunks' | 'counts'> {
  /** Unpins the state. Idempotent. */
  release(): void
}

/** Pins the current state and encodes it as a canonical stream, which any backend can read. */
export function takeStream(backend: StateBackend): PinnedImage {
  const pin = backend.pin()
  let counts: StoredCounts = emptyCounts
  const onFooter = (found: StoredCounts): void => {
    counts = found
  }
  return {
    label: { kind: 'stream', ...backend.format, ...pin.metadata },
    chunks: encodeStateAsync(pin, backend.format, onFooter),
    counts: () => counts,
    release: () => pin.release(),
  }
}

/** Pins the current state and returns it in the backend's own file format. */
export function takeNative({ name, native }: StateBackend): PinnedImage {
  if (native === undefined) {
    throw new InvalidArgumentError(
      'kind',
      `State machine "${name}" has no native snapshots. Use kind "stream"`,
    )
  }
  const { metadata, format, counts, chunks, release } = native.take()
  return { label: { kind: native.kind, ...format, ...metadata }, chunks, counts: () => counts, release }
}
