/**
 * The process in which storage lives while it is killed, recorded or made to fail. It lets storage live through one history after the
 * other, as standard input orders, and says on descriptor 3 all that happens before it goes on: the kernel keeps what was said.
 */
import { writevSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { type Kind, loadSubject } from '../core/adapter.ts'
import { recorded, type Step } from '../core/draw.ts'
import type { Event } from '../core/judge.ts'
import { drawing, Life, type LifeOptions } from '../core/life.ts'
import type { AnySubject } from '../core/subject.ts'

export interface Order extends Pick<LifeOptions, 'start' | 'from' | 'isUnderFaults'> {
  readonly directory: string
  readonly steps: readonly Step[]
  /** Whether the process dies where the history says so. Default: the storage is given up, and opened again. */
  readonly isKilled?: boolean
}

/** What is said: every event, and at the end how often each step has hit a failpoint. */
export type Said =
  | Event
  | { readonly kind: 'lived'; readonly hits: readonly number[] }
  /** By the storage, when it was opened or looked at. */
  | { readonly kind: 'threw'; readonly name: string; readonly message: string }

// Storage may write its pid into a lock, and be opened on its disk while this process is still there. It has to find that its owner is
// dead: no process has a pid so high.
Object.defineProperty(process, 'pid', { value: 2 ** 22 + process.pid })

const [kind, adapterUrl = ''] = process.argv.slice(2)
const subject = await loadSubject(kind as Kind, adapterUrl)

function say(said: Said): void {
  // A call that returned nothing has returned all the same.
  const text = JSON.stringify(said, (key, value) => (key === 'done' ? (value ?? null) : value))
  // Of two parts, so that it is no call that is made to fail.
  writevSync(3, [Buffer.from(text), Buffer.from('\n')])
}

/** With the processes that the storage has started: they are of the same group. */
function kill(): never {
  process.kill(0, 'SIGKILL')
  throw new Error('It cannot be killed')
}

/** Says what is thrown, as events tell no more than the name. */
async function telling<T>(body: () => T | PromiseLike<T>): Promise<T> {
  try {
    return await body()
  } catch (error) {
    const { name, message } = error as Error
    say({ kind: 'threw', name, message })
    throw error
  }
}

const tellingSubject: AnySubject = {
  ...subject,
  open: (directory, failpoints) =>
    telling(async () => {
      const storage = await subject.open(directory, failpoints)
      return {
        perform: (call) => telling(() => storage.perform(call)),
        look: () => telling(() => storage.look()),
        ...(storage.durable && { durable: () => storage.durable?.() ?? 0 }),
        close: () => storage.close(),
        abandon: () => storage.abandon(),
      }
    }),
}

for await (const line of createInterface({ input: process.stdin })) {
  const { directory, steps, from = 0, isKilled = false, ...options } = JSON.parse(line) as Order
  const die = isKilled ? kill : undefined
  const life = new Life(tellingSubject, directory, { ...options, from, onEvent: say, die })
  const stepAt = (at: number): Step | undefined => steps[at - from]
  const { hits } = await life.run(drawing(subject, (at) => stepAt(at) && recorded(stepAt(at) ?? [])))
  say({ kind: 'lived', hits })
}
// Storage may have left something that would go on.
process.exit()
