/** Images of the present state, ready to be written into the store. */
import { InvalidArgumentError } from '../../base/index.ts'
import type { StateBackend } from '../backend.ts'
import { encodeStateInTurns } from '../canonical/encode-state.ts'
import { noCounts, type StoredCounts } from '../core/values.ts'
import type { ImageWriting } from './write-image.ts'

export interface TakenImage extends Pick<ImageWriting, 'label' | 'pieces' | 'counts'> {
  /** Twice is fine. */
  release(): void
}

/** The canonical stream of this moment. */
export function takeStream(backend: StateBackend): TakenImage {
  const pin = backend.pin()
  let counts: StoredCounts = noCounts
  const onFooter = (found: StoredCounts): void => {
    counts = found
  }
  return {
    label: { kind: 'stream', ...backend.format, ...pin.head },
    pieces: encodeStateInTurns(pin, backend.format, onFooter),
    counts: () => counts,
    release: () => pin.release(),
  }
}

/** The backend's own files, as of this moment. */
export function takeNative({ name, native }: StateBackend): TakenImage {
  if (native === undefined) {
    throw new InvalidArgumentError(
      'kind',
      `State machine "${name}" has no native snapshots: make one of kind stream`,
    )
  }
  const { head, format, counts, pieces, release } = native.take()
  return { label: { kind: native.kind, ...format, ...head }, pieces, counts: () => counts, release }
}
