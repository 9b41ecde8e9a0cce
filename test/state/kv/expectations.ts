/** Shared operations and assertions for key-value store tests. */
import assert from 'node:assert/strict'
import {
  applyModelEntries,
  type CommandStep,
  entriesFrom,
  readModelView,
} from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import type { ModelView } from '../../../conformance/src/holdfast/subjects/state-machine-model.ts'
import type { ApplyResult, KeyValueStore } from '../../../src/state/kv/index.ts'

/** Applies `steps` as one batch starting at the next index. */
export function applySteps(
  machine: KeyValueStore,
  steps: readonly CommandStep[],
): Promise<readonly ApplyResult[]> {
  const { index, term } = machine.applied()
  return applyModelEntries(machine, entriesFrom(index + 1, steps, Math.max(term, 1)))
}

/** Asserts that the observable state of `machine` matches the model. */
export function assertState(machine: KeyValueStore, view: ModelView): void {
  assert.deepEqual(readModelView(machine), view, 'the state must match the model')
  const expiringRows = view.rows.filter(({ expireAt }) => expireAt !== undefined)
  const expiries = expiringRows.map(({ expireAt }) => expireAt ?? 0)
  assert.deepEqual(
    { ...machine.size(), nextExpiry: machine.nextDeadline() },
    {
      keys: view.rows.length,
      expiringKeys: expiringRows.length,
      bytes: view.rows.reduce(
        (sum, { key, value }) => sum + Buffer.byteLength(key) + Buffer.byteLength(value),
        0,
      ),
      quotaBytes: view.quotaBytes,
      nextExpiry: expiries.length === 0 ? undefined : Math.min(...expiries),
    },
    'the sizes must match the model',
  )
}

/** Returns the deep digest, which is equal on all replicas at the same index. */
export function computeDigest(machine: KeyValueStore): ReturnType<KeyValueStore['digest']> {
  return machine.digest({ deep: true })
}

/** Restores `to` from a snapshot of `from`. */
export async function transfer(from: KeyValueStore, to: KeyValueStore): Promise<void> {
  const { data, at, release } = await from.snapshot()
  await to.restore(data, at).finally(release)
}
