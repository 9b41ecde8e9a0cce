/** Fixtures that drive a `FilesBackend` directly, without a state machine. */

import { readdirSync } from 'node:fs'
import { onTestFinished, vi } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import type { BackendRecovery, StateReader } from '../../../src/kv/backend.ts'
import { encodeState } from '../../../src/kv/canonical/encode-state.ts'
import type { DecodedEntry } from '../../../src/kv/core/apply.ts'
import type { Command } from '../../../src/kv/core/command.ts'
import { planBatch } from '../../../src/kv/core/plan-batch.ts'
import { FilesBackend, type FilesBackendOptions } from '../../../src/kv/files/files-backend.ts'
import { removeDirectory, temporaryDirectory } from '../../log/temporary-directories.ts'
import { concatChunks } from '../copy-chunks.ts'

export const format = { clusterId: 'test', isTtlEnabled: true }

interface OpenedBackend {
  readonly backend: FilesBackend
  readonly recovery: BackendRecovery
  readonly failpoints: FailpointRegistry
}

/** Opens a backend, which is closed without flushing when the test finishes. */
export async function openBackend(
  directory: string,
  options: FilesBackendOptions = {},
  failpoints: FailpointRegistry = new FailpointRegistry(),
): Promise<OpenedBackend> {
  const backend = new FilesBackend(directory, { create: true, failpoints, ...options })
  const recovery = await backend.recover(format)
  try {
    onTestFinished(() => backend.simulateCrash())
  } catch {
    // There is no current test, so the caller must close the backend.
  }
  return { backend, recovery, failpoints }
}

export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text)
}

export function put(key: string, value: string, ttlMs?: number): Command {
  return { kind: 'put', key: bytes(key), value: bytes(value), ...(ttlMs === undefined ? {} : { ttlMs }) }
}

/** Applies `commands` as the next batch, advancing the clock by 1 ms per entry. */
export async function applyCommands(
  backend: FilesBackend,
  commands: readonly Command[],
  term = 1,
): Promise<void> {
  const { applied } = backend.metadata
  const entries: DecodedEntry[] = commands.map((command, at) => {
    return { index: applied.index + 1 + at, term, time: applied.clock + 1 + at, command }
  })
  const plan = planBatch(backend, entries, { format, wantPrev: false })
  await backend.write({ ...plan, collected: [] })
}

/** Serializes the observable state. Two states are equal if and only if their strings are. */
export function serializeState(state: StateReader): string {
  const stream = concatChunks(encodeState(state, format))
  return stream.toString('base64')
}

export function filesIn(directory: string): string[] {
  return readdirSync(directory)
    .filter((name) => name !== 'holdfast.lock')
    .sort()
}

/**
 * Creates a temporary directory, on tmpfs if available. Flushes are free there, and tests of process crashes
 * do not need a real disk.
 */
export function fastDirectory(): string {
  const directory = temporaryDirectory()
  onTestFinished(() => removeDirectory(directory))
  return directory
}

/** Retries `check` until it passes. The timeout is generous to tolerate loaded machines. */
export function eventually(check: () => void): Promise<void> {
  return vi.waitFor(check, { timeout: 30_000, interval: 5 })
}
