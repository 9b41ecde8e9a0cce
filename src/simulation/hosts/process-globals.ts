/**
 * Gives each simulated process its own timers, clocks, `Math.random` and uncaught errors, so that an engine
 * runs unchanged. The replacements find the caller's process through its asynchronous context. For all other
 * code, such as the test runner, they call the originals.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
import timers, { type TimerOptions } from 'node:timers'
import timerPromises from 'node:timers/promises'
import type { Clock } from '../../base/files/index.ts'

export interface ProcessGlobals {
  /** Its callbacks must run through {@link call}. */
  readonly clock: Clock
  wallTime(): number
  random(): number
  /** Runs `work` with {@link runWithGlobals}, unless the process has ended. An error ends the process. */
  call(work: () => unknown): void
  exit(error: unknown): void
}

type Callback = (...values: unknown[]) => unknown

const current = new AsyncLocalStorage<ProcessGlobals>()
/** Number of simulations in progress. */
let users = 0
/** The simulated timers that have been converted to numbers. */
const timersById = new Map<number, Timeout>()
const restorers: (() => void)[] = []

/** Runs `work`, and everything that it starts, as code of the process. */
export function runWithGlobals<T>(globals: ProcessGlobals, work: () => T): T {
  return current.run(globals, work)
}

/** Keeps the globals replaced until `simulation` has ended. */
export async function withReplacedGlobals<T>(simulation: () => Promise<T>): Promise<T> {
  if (users++ === 0) replaceGlobals()
  try {
    return await simulation()
  } finally {
    // The last processes may still have rejected promises to report.
    await timerPromises.setImmediate()
    if (--users === 0) {
      for (const restore of restorers.splice(0).reverse()) restore()
      syncBuiltinESMExports()
      current.disable()
      timersById.clear()
    }
  }
}

/** Returns a `Date` that reads the time from `wallTime`. */
export function createDate(wallTime: () => number): DateConstructor {
  return new Proxy(Date, {
    get: (target, name) => (name === 'now' ? wallTime : Reflect.get(target, name)),
    apply: (target) => new target(wallTime()).toString(),
    construct: (target, values, newTarget) =>
      Reflect.construct(target, values.length > 0 ? values : [wallTime()], newTarget),
  })
}

function replaceGlobals(): void {
  for (const target of [globalThis, timers]) replaceTimers(target)
  redirect(timerPromises, 'setTimeout', sleep)
  redirect(timerPromises, 'setInterval', repeat)
  redirect(timerPromises, 'setImmediate', nextTurn)
  redirect(timerPromises.scheduler, 'wait', (globals, delayMs: number, options?: TimerOptions) =>
    sleep(globals, delayMs, undefined, options),
  )
  redirect(timerPromises.scheduler, 'yield', nextTurn)
  redirect(AbortSignal, 'timeout', ({ clock }, delayMs: number) => {
    const controller = new AbortController()
    clock.setTimer(delayMs, () =>
      controller.abort(new DOMException('The operation timed out', 'TimeoutError')),
    )
    return controller.signal
  })
  redirect(Math, 'random', ({ random }) => random())
  redirect(Date, 'now', ({ wallTime }) => wallTime())
  replace(globalThis, 'Date', createDate(Date.now))
  replace(Date.prototype, 'constructor', Date)
  redirect(performance, 'now', ({ clock }) => clock.now())
  redirect(process.hrtime, 'bigint', ({ clock }) => BigInt(Math.round(clock.now() * 1e6)))
  redirect(process, 'hrtime', ({ clock }, [seconds, nanoseconds] = [0, 0]) => {
    const elapsed = Math.round(clock.now() * 1e6) - seconds * 1e9 - nanoseconds
    return [Math.floor(elapsed / 1e9), elapsed % 1e9]
  })
  redirect(process, 'exit', ({ exit }, code = 0) => {
    const error = new Error(`process.exit(${code}) was called`)
    exit(error)
    throw error
  })
  // Node reports the error of a microtask outside its asynchronous context.
  const { queueMicrotask } = globalThis
  redirect(globalThis, 'queueMicrotask', ({ call }, callback: Callback) =>
    queueMicrotask(() => call(callback)),
  )
  // A listener would not do, because the test runner's listeners would also receive the error.
  const emit = process.emit.bind(process) as Callback
  redirect(process, 'emit', ({ exit }, event: string, ...values: unknown[]) => {
    if (event === 'unhandledRejection' || event === 'uncaughtException') exit(values[0])
    else if (event !== 'rejectionHandled') return emit(event, ...values)
    return true
  })
  syncBuiltinESMExports()
}

function replaceTimers(target: typeof timers | typeof globalThis): void {
  const { setImmediate, clearTimeout } = target
  for (const name of ['setTimeout', 'setInterval'])
    redirect(
      target,
      name,
      ({ clock }, callback: Callback, delayMs: number, ...values: unknown[]) =>
        new Timeout(clock, (timer) => callback.apply(timer, values), delayMs, name === 'setInterval'),
    )
  for (const name of ['clearTimeout', 'clearInterval'])
    redirect(target, name, (_, handle?: NodeJS.Timeout | number | string) => {
      const timer = typeof handle === 'object' ? handle : (timersById.get(Number(handle)) ?? handle)
      if (timer instanceof Timeout) timer.close()
      else clearTimeout(timer)
    })
  // Immediates stay real, but a loop of them must end with its process.
  redirect(target, 'setImmediate', ({ call }, callback: Callback, ...values: unknown[]) =>
    setImmediate(() => call(() => callback(...values))),
  )
}

/** Makes the calls of `target[name]` that come from a simulated process go to `simulated`. */
function redirect<A extends unknown[]>(
  target: object,
  name: string,
  simulated: (globals: ProcessGlobals, ...values: A) => unknown,
): void {
  const replacement = new Proxy(Reflect.get(target, name), {
    apply(original, self, values) {
      const globals = current.getStore()
      return globals ? simulated(globals, ...(values as A)) : Reflect.apply(original, self, values)
    },
  })
  replace(target, name, replacement)
}

function replace(target: object, name: string, value: unknown): void {
  const original = Object.getOwnPropertyDescriptor(target, name)
  restorers.push(() =>
    original ? Object.defineProperty(target, name, original) : Reflect.deleteProperty(target, name),
  )
  Object.defineProperty(target, name, { value, configurable: true, writable: true })
}

function sleep(
  { clock }: ProcessGlobals,
  delayMs: number,
  value?: unknown,
  { signal }: TimerOptions = {},
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      const error = new Error('The operation was aborted', { cause: signal?.reason })
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }))
    }
    if (signal?.aborted) abort()
    signal?.addEventListener('abort', abort)
    clock.setTimer(delayMs, () => {
      signal?.removeEventListener('abort', abort)
      resolve(value)
    })
  })
}

/** Unlike the original, this never resolves once the process has ended. */
function nextTurn(_: ProcessGlobals, value?: unknown): Promise<unknown> {
  return new Promise((resolve) => setImmediate(resolve, value))
}

async function* repeat(...values: Parameters<typeof sleep>): AsyncGenerator<unknown> {
  for (;;) yield await sleep(...values)
}

/** As in Node, a delay that is missing or out of range is 1 ms. */
export function toDelayMs(delayMs: unknown): number {
  const ms = Math.trunc(Number(delayMs))
  return ms >= 1 && ms < 2 ** 31 ? ms : 1
}

/** Node's `Timeout` on a simulated clock. */
class Timeout {
  readonly #start: () => () => void
  #cancel: () => void
  #id: number | undefined
  #isClosed = false
  #hasRef = true

  constructor(clock: Clock, callback: (timer: Timeout) => unknown, delayMs: number, isRepeated: boolean) {
    this.#start = () =>
      clock.setTimer(delayMs, () => {
        if (isRepeated) this.refresh()
        callback(this)
      })
    this.#cancel = this.#start()
  }

  refresh(): this {
    this.#cancel()
    if (!this.#isClosed) this.#cancel = this.#start()
    return this
  }

  close(): this {
    this.#isClosed = true
    this.#cancel()
    return this
  }

  [Symbol.dispose](): void {
    this.close()
  }

  [Symbol.toPrimitive](): number {
    // Far above the ids of real timers.
    this.#id ??= 2 ** 40 + timersById.size
    timersById.set(this.#id, this)
    return this.#id
  }

  ref(): this {
    this.#hasRef = true
    return this
  }

  unref(): this {
    this.#hasRef = false
    return this
  }

  hasRef(): boolean {
    return this.#hasRef
  }
}
