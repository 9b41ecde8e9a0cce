/** Fixtures for the snapshot tests. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import type { FailureEvent, OperationEvent, StoreObserver } from '../../../src/base/index.ts'
import {
  type SnapshotInfo,
  type SnapshotMeta,
  SnapshotStore,
  type SnapshotStoreOptions,
} from '../../../src/storage/snapshots/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** Opens a store, by default in a temporary directory, and closes it when the test finishes. */
export function openStore(
  options: SnapshotStoreOptions & { readonly directory?: string } = {},
): SnapshotStore {
  const { directory = temporaryDirectory(), ...rest } = options
  const store = SnapshotStore.open(directory, rest)
  onTestFinished(() => store.close())
  return store
}

/** Creates a store with its own directory, failpoint registry and recording observer. */
export function createFixture() {
  const directory = temporaryDirectory()
  const failpoints = new FailpointRegistry({ seed: 1 })
  const observer = new RecordingObserver()
  const options = { name: 'orders', directory, failpoints, observer }
  return { ...options, store: openStore(options), names: () => readdirSync(directory).sort() }
}

class RecordingObserver implements StoreObserver {
  readonly done: OperationEvent[] = []
  readonly failed: FailureEvent[] = []

  readonly onOperation = (event: OperationEvent): void => void this.done.push(event)
  readonly onFailure = (event: FailureEvent): void => void this.failed.push(event)
}

export function writeSnapshot(
  store: SnapshotStore,
  meta: Partial<SnapshotMeta> = {},
  data: Uint8Array | string = 'some data',
): Promise<SnapshotInfo> {
  return store.write({ index: 1, term: 1, ...meta }, Buffer.from(data))
}

/**
 * Returns all data that the reader emitted, and its error if any. Uses `data` events, because async iteration
 * drops buffered chunks on failure and would hide that they were emitted.
 */
export function readUntilError(
  store: SnapshotStore,
  id: string,
): Promise<{ readonly data: Buffer; readonly error: unknown }> {
  const chunks: Uint8Array[] = []
  const reader = store.open(id)
  return new Promise((resolve) => {
    reader.on('data', (chunk: Uint8Array) => chunks.push(chunk))
    reader.once('error', (error) => resolve({ data: Buffer.concat(chunks), error }))
    reader.once('end', () => resolve({ data: Buffer.concat(chunks), error: undefined }))
  })
}

export async function readAll(store: SnapshotStore, id: string): Promise<Buffer> {
  const { data, error } = await readUntilError(store, id)
  if (error !== undefined) throw error
  return data
}

/** Generates position-dependent bytes, so that misplaced chunks are detected. */
export function createPattern(bytes: number): Buffer {
  const pattern = Buffer.allocUnsafe(bytes)
  for (let at = 0; at < bytes; at++) pattern[at] = (at * 31 + (at >>> 8) * 17 + (at >>> 16)) & 0xff
  return pattern
}

export const snapshotFilePath = (directory: string, id: string, name: 'data' | 'metadata'): string =>
  join(directory, id, name)
