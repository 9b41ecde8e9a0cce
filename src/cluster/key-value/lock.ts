/**
 * One call of `kv.withLock`. The lock is a key with a TTL, whose value identifies its holder.
 *
 * The cluster counts the TTL from the moment at which the leader receives a request. The holder counts from
 * the moment at which it sent it, and gives up a little early, so it is the first to consider the lock lost:
 *
 *     holder    sends ───── renews ───── ... ───── gives up
 *     cluster      stamps ─────────────────────────────────── expires ── grants it to another
 *
 * A pause or a clock that jumps can defeat that, so only the fencing token makes a lock safe.
 *
 * @see Kleppmann 2016, "How to do distributed locking"
 */
import { randomUUID } from 'node:crypto'
import { checkFunction, checkOptions, invalidArgument } from '../../base/index.ts'
import { type ApplyResult, keyToString, type WatchEvent } from '../../kv/index.ts'
import { LockLostError, MemberTimeoutError } from '../context/errors.ts'
import { abortable, checkCallOptions } from '../context/waits.ts'
import { isTransient, retryMs, sleep } from './retry.ts'

/** Options of `KeyValue.withLock`. */
export interface LockOptions {
  /**
   * How long the lock outlives a holder that has crashed: 100 to 2^31 - 1 milliseconds. Keep it at several
   * election timeouts, so that the lock survives an election. Default: 10,000.
   */
  readonly ttlMs?: number | undefined
  /**
   * Limit on the wait for the lock: up to 2^31 - 1 milliseconds. It does not limit the work. Default: none.
   */
  readonly timeoutMs?: number | undefined
  /** Ends the wait, or else aborts the work's signal. The lock is kept until the work returns. */
  readonly signal?: AbortSignal | undefined
}

/** The work that is done under a lock. */
export type LockTask<T> = (lock: {
  /**
   * Higher than that of every earlier holder. The protected resource must reject a lower one than it has
   * seen.
   */
  readonly fencingToken: number
  /** Aborts when the lock is lost, with a `LockLostError`, or when the caller's signal aborts. */
  readonly signal: AbortSignal
}) => T | Promise<T>

/** The operations on the lock's key. Each write is conditional. */
export interface LockKey {
  readonly key: Uint8Array
  create(holder: string, ttlMs: number): Promise<ApplyResult>
  touch(holder: string, ttlMs: number): Promise<ApplyResult>
  delete(holder: string): Promise<ApplyResult>
  watch(signal: AbortSignal): AsyncIterable<WatchEvent>
}

/** Lets one call per key contend at a time. Otherwise each release would cost one write for every waiter. */
export class LockQueues {
  /** For each key, a promise that resolves when all queued calls have had their turn. */
  readonly #tails = new Map<string, Promise<unknown>>()

  async take<T>(key: Uint8Array, signal: AbortSignal, turn: () => Promise<T>): Promise<T> {
    const name = keyToString(key)
    const previous = this.#tails.get(name) ?? Promise.resolve()
    const result = abortable(previous, signal).then(turn)
    const tail: Promise<unknown> = Promise.allSettled([previous, result]).then(() => {
      if (this.#tails.get(name) === tail) this.#tails.delete(name)
    })
    this.#tails.set(name, tail)
    return await result
  }
}

const minTtlMs = 100
/** The longest delay of a Node.js timer. */
const maxDelayMs = 2 ** 31 - 1
/** The share of the TTL on which a holder relies. The rest allows for clock drift and late timers. */
const trustedShare = 0.9
const renewalsPerTtl = 3
/** An election can delay a grant. If it happens this often, writes are too slow for the TTL. */
const maxSlowGrants = 3

export class Lock {
  readonly #key: LockKey
  readonly #options: LockOptions
  readonly #ttlMs: number
  /** Its signal ends the wait, and is later passed to the work. */
  readonly #stop = new AbortController()
  /**
   * The value of the key. Each attempt has its own, because one that timed out may still be committed later.
   */
  #holder = ''
  /** When the latest successful grant or renewal was sent. */
  #confirmedAt = 0
  #slowGrants = 0
  #isHeld = false
  #lost: LockLostError | undefined

  constructor(key: LockKey, options: LockOptions) {
    checkOptions(options, ['ttlMs', 'timeoutMs', 'signal'])
    const { ttlMs = 10_000, timeoutMs, signal } = options
    if (!Number.isInteger(ttlMs) || ttlMs < minTtlMs || ttlMs > maxDelayMs)
      throw invalidArgument('ttlMs', `an integer from ${minTtlMs} to ${maxDelayMs}`, ttlMs)
    checkCallOptions({ timeoutMs, signal })
    if (timeoutMs !== undefined && timeoutMs > maxDelayMs)
      throw invalidArgument('timeoutMs', `at most ${maxDelayMs}, or none to wait indefinitely`, timeoutMs)
    this.#key = key
    this.#options = { timeoutMs, signal }
    this.#ttlMs = ttlMs
  }

  async run<T>(work: LockTask<T>, queues: LockQueues): Promise<T> {
    checkFunction('work', work)
    const { signal } = this.#options
    const abort = (): void => this.#stop.abort(signal?.reason)
    signal?.addEventListener('abort', abort)
    try {
      return await this.#hold(await this.#acquire(queues), work)
    } finally {
      signal?.removeEventListener('abort', abort)
    }
  }

  /** Ends the wait, or aborts the work. The key is left to expire, because the work may still be running. */
  abandon(closed: Error): void {
    if (this.#isHeld) this.#lose('its member has stopped', closed)
    else this.#stop.abort(closed)
  }

  get #remainingMs(): number {
    return this.#confirmedAt + trustedShare * this.#ttlMs - performance.now()
  }

  /** Returns the fencing token. */
  async #acquire(queues: LockQueues): Promise<number> {
    const { timeoutMs } = this.#options
    const { signal } = this.#stop
    const expire = (ms: number): void =>
      this.#stop.abort(
        new MemberTimeoutError(
          ms,
          'the lock. Check whether it has another holder, and that there is a quorum',
        ),
      )
    const timer = timeoutMs === undefined ? undefined : setTimeout(expire, timeoutMs, timeoutMs)
    try {
      return await queues.take(this.#key.key, signal, async () => {
        for (;;) {
          await this.#waitUntilFree()
          signal.throwIfAborted()
          const token = await this.#tryToAcquire()
          if (token !== undefined) return token
          if (this.#slowGrants === maxSlowGrants)
            this.#lose(`each grant took more than half of its TTL, so raise ttlMs above ${this.#ttlMs}`)
          signal.throwIfAborted()
        }
      })
    } finally {
      clearTimeout(timer)
    }
  }

  async #waitUntilFree(): Promise<void> {
    for await (const event of this.#key.watch(this.#stop.signal))
      if (event.kind === 'reset' ? event.entries.length === 0 : event.kind !== 'put') return
  }

  async #tryToAcquire(): Promise<number | undefined> {
    const { signal } = this.#stop
    const holder = randomUUID()
    this.#holder = holder
    this.#confirmedAt = performance.now()
    const creating = this.#key.create(holder, this.#ttlMs)
    // An attempt that is not used may have been granted. Without this, the others would wait for its TTL.
    const withdraw = (): void => void creating.finally(() => this.#release(holder)).catch(() => undefined)
    try {
      const { ok, revision } = await abortable(creating, signal)
      if (!ok) return undefined
      // Do not start the work unless there is time for a renewal.
      if (performance.now() - this.#confirmedAt < this.#ttlMs / 2) return revision
      this.#slowGrants += 1
      withdraw()
    } catch (error) {
      withdraw()
      if (!isTransient(error)) throw error
      await sleep(retryMs, signal)
    }
    return undefined
  }

  async #hold<T>(fencingToken: number, work: LockTask<T>): Promise<T> {
    const { signal } = this.#stop
    const finished = new AbortController()
    this.#isHeld = true
    void this.#keepRenewing(finished.signal)
    const [outcome] = await Promise.allSettled([
      (async () => {
        signal.throwIfAborted()
        return await work({ fencingToken, signal })
      })(),
    ])
    finished.abort()
    this.#isHeld = false
    // The timer has not fired yet if the work blocked the event loop.
    if (this.#remainingMs <= 0) this.#lose('it was not renewed within its TTL')
    await this.#releaseAfterWork()

    if (outcome.status === 'rejected' && !(this.#lost && outcome.reason?.cause === this.#lost))
      throw outcome.reason
    if (this.#lost) throw this.#lost
    return (outcome as PromiseFulfilledResult<T>).value
  }

  /** Renews the lock until it is lost or the work has finished. Never rejects. */
  async #keepRenewing(finished: AbortSignal): Promise<void> {
    let failure: unknown
    const expire = (): void => this.#lose('it was not renewed within its TTL', failure)
    let timer = setTimeout(expire, this.#remainingMs)
    while (!finished.aborted && !this.#lost) {
      try {
        const dueMs = this.#confirmedAt + this.#ttlMs / renewalsPerTtl - performance.now()
        await sleep(Math.max(dueMs, failure === undefined ? 0 : retryMs), finished)
        // After a pause, this can run before the timer.
        if (this.#remainingMs <= 0) expire()
        if (this.#lost) break
        const sentAt = performance.now()
        const { ok } = await abortable(this.#key.touch(this.#holder, this.#ttlMs), finished)
        if (!ok) this.#lose('its key has expired, or was changed or deleted')
        failure = undefined
        this.#confirmedAt = sentAt
        clearTimeout(timer)
        timer = setTimeout(expire, this.#remainingMs)
      } catch (error) {
        failure = error
        if (!finished.aborted && !isTransient(error)) this.#lose('it cannot be renewed', error)
      }
    }
    clearTimeout(timer)
  }

  /** Waits for the release only for as long as the lock would last, because the member may be cut off. */
  async #releaseAfterWork(): Promise<void> {
    const releasing = this.#release(this.#holder, performance.now() + this.#remainingMs)
    if (this.#lost) return
    const expiry = new AbortController()
    const timer = setTimeout(() => expiry.abort(), this.#remainingMs)
    const released = await abortable(releasing, expiry.signal).catch(() => undefined)
    clearTimeout(timer)
    if (released?.changed === false && this.#remainingMs > 0) this.#lose('its key was changed or deleted')
  }

  /**
   * Resolves after one attempt, and repeats a failed one in the background until the time `retryUntil`. Never
   * rejects, because a key that cannot be deleted expires.
   */
  async #release(holder: string, retryUntil = 0): Promise<ApplyResult | undefined> {
    try {
      return await this.#key.delete(holder)
    } catch (error) {
      if (isTransient(error) && performance.now() < retryUntil)
        setTimeout(() => this.#release(holder, retryUntil), retryMs).unref()
      return undefined
    }
  }

  #lose(detail: string, cause?: unknown): void {
    this.#lost ??= new LockLostError(this.#key.key, detail, cause)
    this.#stop.abort(this.#lost)
  }
}
