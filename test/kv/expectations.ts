/** What cases expect, in the words of the contract. */
import assert from 'node:assert/strict'
import {
  entriesFrom,
  realEntry,
  type Step,
  viewOf,
} from '../../conformance/src/subjects/state-machine-entries.ts'
import type { ModelEntry, ModelView } from '../../conformance/src/subjects/state-machine-model.ts'
import type { ApplyOptions, ApplyReport, SnapshotManifest, StateMachine } from '../../src/kv/index.ts'

/** Applies `steps` as one batch, right after what is applied. */
export function applySteps(
  machine: StateMachine,
  steps: readonly Step[],
  options?: ApplyOptions,
): Promise<ApplyReport> {
  const { index, term } = machine.applied()
  return applyEntries(machine, entriesFrom(index + 1, steps, Math.max(term, 1)), options)
}

export function applyEntries(
  machine: StateMachine,
  entries: readonly ModelEntry[],
  options?: ApplyOptions,
): Promise<ApplyReport> {
  return machine.applyBatch(entries.map(realEntry), options)
}

/** Asserts that everything that can be seen of `machine` is what the model says. */
export function assertState(machine: StateMachine, view: ModelView): void {
  assert.deepEqual(viewOf(machine), view, 'the state is that of the model')
  const leases = view.rows.filter(({ expireAt }) => expireAt !== undefined)
  const expiries = leases.map(({ expireAt }) => expireAt ?? 0)
  assert.deepEqual(
    { ...machine.size(), nextExpiry: machine.leases.nextExpiry() },
    {
      keys: view.rows.length,
      leases: leases.length,
      bytes: view.rows.reduce(
        (sum, { key, value }) => sum + Buffer.byteLength(key) + Buffer.byteLength(value),
        0,
      ),
      nextExpiry: expiries.length === 0 ? undefined : Math.min(...expiries),
    },
    'the sizes are those of the model',
  )
}

/** What all replicas at one position have in common. */
export function digestOf(machine: StateMachine): ReturnType<StateMachine['digest']> {
  return machine.digest({ deep: true })
}

/** Sends snapshot `id` of `from` to `to`, and puts it in use there. */
export async function transfer(from: StateMachine, to: StateMachine, id: string): Promise<SnapshotManifest> {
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
