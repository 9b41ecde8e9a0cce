/** Shared operations and assertions for key-value store tests. */
import assert from 'node:assert/strict'
import {
  type CommandStep,
  entriesFrom,
  readModelView,
  realEntry,
} from '../../conformance/src/subjects/state-machine-entries.ts'
import type { ModelEntry, ModelView } from '../../conformance/src/subjects/state-machine-model.ts'
import type { ApplyOptions, ApplyReport, KeyValueStore, SnapshotManifest } from '../../src/kv/index.ts'

/** Applies `steps` as one batch starting at the next index. */
export function applySteps(
  machine: KeyValueStore,
  steps: readonly CommandStep[],
  options?: ApplyOptions,
): Promise<ApplyReport> {
  const { index, term } = machine.applied()
  return applyEntries(machine, entriesFrom(index + 1, steps, Math.max(term, 1)), options)
}

export function applyEntries(
  machine: KeyValueStore,
  entries: readonly ModelEntry[],
  options?: ApplyOptions,
): Promise<ApplyReport> {
  return machine.applyBatch(entries.map(realEntry), options)
}

/** Asserts that the observable state of `machine` matches the model. */
export function assertState(machine: KeyValueStore, view: ModelView): void {
  assert.deepEqual(readModelView(machine), view, 'the state must match the model')
  const expiringRows = view.rows.filter(({ expireAt }) => expireAt !== undefined)
  const expiries = expiringRows.map(({ expireAt }) => expireAt ?? 0)
  assert.deepEqual(
    { ...machine.size(), nextExpiry: machine.expiries.nextExpiry() },
    {
      keys: view.rows.length,
      expiringKeys: expiringRows.length,
      bytes: view.rows.reduce(
        (sum, { key, value }) => sum + Buffer.byteLength(key) + Buffer.byteLength(value),
        0,
      ),
      nextExpiry: expiries.length === 0 ? undefined : Math.min(...expiries),
    },
    'the sizes must match the model',
  )
}

/** Returns the deep digest, which is equal on all replicas at the same index. */
export function computeDigest(machine: KeyValueStore): ReturnType<KeyValueStore['digest']> {
  return machine.digest({ deep: true })
}

/** Sends snapshot `id` from one store to another and installs it. */
export async function transfer(
  from: KeyValueStore,
  to: KeyValueStore,
  id: string,
): Promise<SnapshotManifest> {
  const source = await from.openSnapshot(id)
  try {
    const install = await to.beginInstall(source.manifest)
    for await (const { block, bytes } of source.blocks()) await install.write(block, bytes)
    await install.commit()
    return source.manifest
  } finally {
    await source.close()
  }
}
