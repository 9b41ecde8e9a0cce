/**
 * Keeps what a store leaves behind in one history from failing a later history in the same process. A store leaves
 * files and timers if its adapter has no `close`, and often if its `open` or its `close` fails.
 *
 * Only the end of the process releases them safely. A timer would fail on a file that was closed for it, and a
 * library may share one timer among all of its stores.
 */
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { afterEachCall } from '../intercept/after-each-call.ts'

/** Why a process must not run another history. */
export type Leftover = 'a timer' | 'many open files' | 'a call that hangs'

/** Replacing the process for each open file would be slow. */
const maxDescriptors = 200
/** Waiting this long for a timer costs less than a new process. lmdb-js leaves one of 1 ms after every read. */
const shortTimerMs = 2

const countTimers = (): number => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length

export class Leftovers {
  /** Held, because recent versions of Node.js throw an uncaught error when they collect an open handle. */
  #handles: FileHandle[] = []
  #earlierTimers = 0

  /** Must run before a store is loaded, because the store may keep references to the functions. */
  constructor() {
    afterEachCall<Promise<FileHandle>>(fs.promises, 'open', (opening) =>
      opening.then((handle) => {
        this.#handles.push(handle)
        return handle
      }),
    )
    // Node.js lists only the timers that are referenced. This process exits explicitly, so all of them can be.
    const timer = setTimeout(() => undefined)
    clearTimeout(timer)
    Object.getPrototypeOf(timer).unref = timer.ref
    syncBuiltinESMExports()
  }

  startHistory(): void {
    this.#earlierTimers = countTimers()
  }

  async endHistory(): Promise<Leftover | undefined> {
    const hasTimer = (): boolean => countTimers() > this.#earlierTimers
    if (hasTimer()) await new Promise((resume) => setTimeout(resume, shortTimerMs))
    this.#handles = this.#handles.filter(({ fd }) => fd >= 0)
    if (hasTimer()) return 'a timer'
    // A new descriptor gets the lowest number that is free.
    const descriptor = fs.openSync(new URL(import.meta.url), 'r')
    fs.closeSync(descriptor)
    return descriptor > maxDescriptors ? 'many open files' : undefined
  }
}
