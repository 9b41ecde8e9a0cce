/** Runs the programs in `children/` and verifies the store after they are killed. */
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { readAll } from './fixtures.ts'

/** A JSON line printed by a child program. */
export interface ChildMessage {
  readonly started?: string
  readonly acked?: string
  readonly removing?: readonly string[]
  readonly removed?: true
  readonly hits?: Readonly<Record<string, number>>
  readonly failed?: number
  readonly [field: string]: unknown
}

const childPath = (child: string): string => fileURLToPath(new URL(`children/${child}.mjs`, import.meta.url))

export interface ChildResult {
  readonly messages: readonly ChildMessage[]
  readonly status: number | null
  readonly signal: NodeJS.Signals | null
}

/** Runs a child program to completion. `wrapper` is an optional command prefix, such as strace. */
export function runToEnd(
  child: string,
  args: readonly (string | number)[],
  { failpoints = '', wrapper = [] as readonly string[] } = {},
): ChildResult {
  const [command = '', ...commandArgs] = [...wrapper, process.execPath, childPath(child), ...args.map(String)]
  const env = { ...process.env, FAILPOINTS: failpoints, FAILPOINTS_SEED: '1' }
  const { stdout, status, signal, error } = spawnSync(command, commandArgs, {
    encoding: 'utf8',
    env,
    timeout: 60_000,
  })
  if (error !== undefined) throw error
  return { messages: parseLines(stdout), status, signal }
}

/** Runs a child program and kills it `delayMs` after it has printed `lines` lines, unless it exits first. */
export function runAndKill(
  child: string,
  args: readonly (string | number)[],
  { lines, delayMs }: { readonly lines: number; readonly delayMs: number },
): Promise<ChildResult> {
  const running = spawn(process.execPath, [childPath(child), ...args.map(String)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  let text = ''
  let isKillScheduled = false
  running.stdout.setEncoding('utf8').on('data', (part: string) => {
    text += part
    if (isKillScheduled || text.split('\n').length <= lines) return
    isKillScheduled = true
    setTimeout(() => running.kill('SIGKILL'), delayMs)
  })
  return new Promise((resolve, reject) => {
    running.once('error', reject)
    running.once('close', (status, signal) => resolve({ messages: parseLines(text), status, signal }))
  })
}

function parseLines(text: string): ChildMessage[] {
  const completeLines = text.slice(0, text.lastIndexOf('\n') + 1)
  return completeLines
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line))
}

/**
 * Verifies a store after `write-snapshots.mjs` was killed:
 * - Every acknowledged snapshot exists, unless its removal had started.
 * - Every listed snapshot was started by the child, is intact, and was not removed.
 * - No temporary files remain, and the store is writable.
 */
export async function assertRecovered(
  directory: string,
  messages: readonly ChildMessage[],
  bytes: number,
): Promise<void> {
  const started = messages.flatMap((line) => line.started ?? [])
  const acked = messages.flatMap((line) => line.acked ?? [])
  const removing = messages.flatMap((line) => line.removing ?? [])
  const isRemovalDone = (at: number): boolean => messages[at + 1]?.removed === true
  const removed = messages.flatMap((line, at) => (isRemovalDone(at) ? (line.removing ?? []) : []))
  using store = SnapshotStore.open(directory)
  const listed = store.list().map(({ id }) => id)
  assert.deepStrictEqual(
    readdirSync(directory).sort().reverse(),
    listed,
    'the directory contains entries other than published snapshots',
  )
  assert.deepStrictEqual(store.unusable(), [])
  for (const id of acked) {
    assert(listed.includes(id) || removing.includes(id), `acknowledged snapshot ${id} was lost`)
  }
  for (const { id, index, membership } of store.list()) {
    assert(started.includes(id), `snapshot ${id} is a phantom write`)
    assert(!removed.includes(id), `removed snapshot ${id} was resurrected`)
    assert.deepStrictEqual(Buffer.from(membership ?? []), Buffer.from(`members at ${index}`))
    assert(
      compareBytes(await readAll(store, id), Buffer.alloc(bytes, index)) === 0,
      `snapshot ${id} has the wrong data`,
    )
  }
  await assertWritable(store)
}

async function assertWritable(store: SnapshotStore): Promise<void> {
  const writer = store.createWriter({ index: 1_000, term: 1 })
  writer.end('after the crash')
  const info = await writer.finish()
  assert.deepStrictEqual(store.list()[0], info)
  await store.remove(info.id)
}
