/** Fixtures that drive a `FilesBackend` directly, without a state machine. */

import { readdirSync } from 'node:fs'
import { onTestFinished, vi } from 'vitest'
import { FailpointRegistry } from '../../../../failpoints/index.ts'
import type { RecoverOptions, StateReader } from '../../../../src/state/kv/backend.ts'
import type { Command } from '../../../../src/state/kv/commands/command.ts'
import { encodeEffect } from '../../../../src/state/kv/commands/effects.ts'
import { planBatch } from '../../../../src/state/kv/commands/plan-batch.ts'
import { encodeApplied, isVisible, type StatePosition } from '../../../../src/state/kv/commands/values.ts'
import { FilesBackend, type FilesBackendOptions } from '../../../../src/state/kv/file-state/files-backend.ts'
import type { BatchCommand } from '../../../../src/state/kv/index.ts'
import { VisibleState } from '../../../../src/state/kv/store/visible-state.ts'

interface OpenedBackend {
  readonly backend: FilesBackend
  readonly failpoints: FailpointRegistry
}

/** Opens a backend, which is closed without flushing when the test finishes. */
export async function openBackend(
  directory: string,
  {
    create = true,
    onFailure = () => undefined,
    ...options
  }: FilesBackendOptions & Partial<RecoverOptions> = {},
  failpoints: FailpointRegistry = new FailpointRegistry(),
): Promise<OpenedBackend> {
  const backend = new FilesBackend(directory, { failpoints, ...options })
  await backend.recover({ create, storeId: 'test', onFailure })
  try {
    onTestFinished(() => backend.abort())
  } catch {
    // There is no current test, so the caller must close the backend.
  }
  return { backend, failpoints }
}

export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text)
}

export function put(key: string, value: string, ttlMs?: number): Command {
  return { kind: 'put', key: bytes(key), value: bytes(value), ...(ttlMs === undefined ? {} : { ttlMs }) }
}

/** Returns the arguments of `applyBatch` for one entry per command, `stepMs` apart. */
export function nextBatch(
  from: StatePosition,
  commands: readonly Command[],
  { term = 1, stepMs = 1 } = {},
): [BatchCommand[], StatePosition] {
  const after = (count: number) => ({
    index: from.index + count,
    term,
    time: from.time + count * stepMs,
    revision: from.revision + count,
  })
  return [commands.map((command, at) => ({ ...after(at + 1), command })), after(commands.length)]
}

/** Applies `commands` as the next batch, advancing the clock by 1 ms per entry. */
export async function applyCommands(
  backend: FilesBackend,
  commands: readonly Command[],
  term = 1,
): Promise<void> {
  const plan = planBatch(
    backend,
    new VisibleState(backend),
    ...nextBatch(backend.applied, commands, { term }),
    false,
  )
  await backend.stage({ ...plan, collected: [] })
}

/** Serializes the observable state. Two states are equal if and only if their strings are. */
export function serializeState(state: StateReader): string {
  const rows = state.rows({}, { rows: Number.MAX_SAFE_INTEGER, bytes: Number.MAX_SAFE_INTEGER })
  const live = rows.filter((row) => isVisible(row, state.applied.time))
  return Buffer.concat([
    encodeApplied(state.applied),
    ...live.map((row) => encodeEffect('OK', { kind: 'put', row })),
  ]).toString('base64')
}

export function filesIn(directory: string): string[] {
  return readdirSync(directory)
    .filter((name) => name !== 'holdfast.lock')
    .sort()
}

/** Retries `check` until it passes. The timeout is generous to tolerate loaded machines. */
export function eventually(check: () => void): Promise<void> {
  return vi.waitFor(check, { timeout: 30_000, interval: 5 })
}
