/** Media on files for tests, without a state machine around them: batches go in, and what is stored comes out. */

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
import { bytesOfPieces } from '../kept-pieces.ts'

export const format = { clusterId: 'test', isTtlEnabled: true }

export interface OpenedBackend {
  readonly backend: FilesBackend
  readonly recovery: BackendRecovery
  readonly failpoints: FailpointRegistry
}

/** Abandoned when the test is over. */
export async function openBackend(
  directory: string,
  options: FilesBackendOptions = {},
  failpoints: FailpointRegistry = new FailpointRegistry(),
): Promise<OpenedBackend> {
  const backend = new FilesBackend(directory, { create: true, failpoints, ...options })
  const recovery = await backend.recover(format)
  try {
    onTestFinished(() => backend.abandon())
  } catch {
    // Within a property: it ends its media itself.
  }
  return { backend, recovery, failpoints }
}

export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text)
}

export function put(key: string, value: string, ttlMs?: number): Command {
  return { kind: 'put', key: bytes(key), value: bytes(value), ...(ttlMs === undefined ? {} : { ttlMs }) }
}

/** Applies `commands` as one batch, after what is applied; the clock goes on by a millisecond an entry. */
export async function applyCommands(
  backend: FilesBackend,
  commands: readonly Command[],
  term = 1,
): Promise<void> {
  const { applied } = backend.head
  const entries: DecodedEntry[] = commands.map((command, at) => {
    return { index: applied.index + 1 + at, term, time: applied.clock + 1 + at, command }
  })
  const plan = planBatch(backend, entries, { format, wantPrev: false })
  await backend.write({ ...plan, collected: [] })
}

/** Everything that can be seen of a state, as text that is equal only for equal states. */
export function stateOf(state: StateReader): string {
  const stream = bytesOfPieces(encodeState(state, format))
  return stream.toString('base64')
}

export function filesIn(directory: string): string[] {
  return readdirSync(directory)
    .filter((name) => name !== 'holdfast.lock')
    .sort()
}

/**
 * A directory in memory where the host has one: a process that only dies needs no disk to keep what it wrote, and syncs cost
 * nothing there.
 */
export function fastDirectory(): string {
  const directory = temporaryDirectory()
  onTestFinished(() => removeDirectory(directory))
  return directory
}

/** Waits until `check` does not throw. Long, for a machine that others use too. */
export function eventually(check: () => void): Promise<void> {
  return vi.waitFor(check, { timeout: 30_000, interval: 5 })
}
