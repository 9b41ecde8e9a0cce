/**
 * Entry point of the child process that hosts a store. Reads one run request per line from stdin and writes
 * events to file descriptor 3. The writes are synchronous, so no event is lost when the process is killed.
 */
import { writevSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { type Kind, loadSubject } from '../core/adapter.ts'
import { recorded, type StepChoices } from '../core/draw.ts'
import type { Event } from '../core/oracle.ts'
import { drawScript, Run, type RunOptions } from '../core/run.ts'
import type { AnySubject } from '../core/subject.ts'

export interface RunRequest extends Pick<RunOptions, 'start' | 'from' | 'hasExternalFaults'> {
  readonly directory: string
  readonly steps: readonly StepChoices[]
  /** Whether crashes in the history kill the process. Default: simulate them and reopen the store. */
  readonly killsOnCrash?: boolean
}

/** A message to the parent. `finished` ends a run and carries the failpoint hit count of each step. */
export type ChildMessage =
  | Event
  | { readonly kind: 'finished'; readonly hits: readonly number[] }
  /** The store threw while opening, executing a call or being read. */
  | { readonly kind: 'threw'; readonly name: string; readonly message: string }

// A store may write its PID to a lock file, and a copy of its files may be recovered while this process is
// still running. Use a PID above the kernel's maximum so that recovery considers the lock stale.
Object.defineProperty(process, 'pid', { value: 2 ** 22 + process.pid })

const [kind, adapterUrl = ''] = process.argv.slice(2)
const subject = await loadSubject(kind as Kind, adapterUrl)

function send(message: ChildMessage): void {
  // Encode an `undefined` return value as `null`, because JSON would drop the key.
  const text = JSON.stringify(message, (key, value) => (key === 'returned' ? (value ?? null) : value))
  // Two buffers force a `writev` system call, into which `io-errors` never injects faults.
  writevSync(3, [Buffer.from(text), Buffer.from('\n')])
}

/** Kills the process group, which includes any processes that the store has spawned. */
function kill(): never {
  process.kill(0, 'SIGKILL')
  throw new Error('The process survived SIGKILL')
}

/** Sends any error from `body` to the parent and rethrows it. Events carry only the error's name. */
async function reportErrors<T>(body: () => T | PromiseLike<T>): Promise<T> {
  try {
    return await body()
  } catch (error) {
    const { name, message } = error as Error
    send({ kind: 'threw', name, message })
    throw error
  }
}

const reportingSubject: AnySubject = {
  ...subject,
  open: (directory, failpoints) =>
    reportErrors(async () => {
      const storage = await subject.open(directory, failpoints)
      return {
        perform: (call) => reportErrors(() => storage.perform(call)),
        observe: () => reportErrors(() => storage.observe()),
        ...(storage.durable && { durable: () => storage.durable?.() ?? 0 }),
        close: () => storage.close(),
        simulateCrash: () => storage.simulateCrash(),
      }
    }),
}

for await (const line of createInterface({ input: process.stdin })) {
  const { directory, steps, from = 0, killsOnCrash = false, ...options } = JSON.parse(line) as RunRequest
  const onCrash = killsOnCrash ? kill : undefined
  const run = new Run(reportingSubject, directory, { ...options, from, onEvent: send, kill: onCrash })
  const stepAt = (at: number): StepChoices | undefined => steps[at - from]
  const { hits } = await run.execute(drawScript(subject, (at) => stepAt(at) && recorded(stepAt(at) ?? [])))
  send({ kind: 'finished', hits })
}
// Exit explicitly, because the store may have leaked timers or handles.
process.exit()
