/**
 * One call of `kv.withLock`. Each call puts a key with a TTL under the lock's name. These keys form a queue in
 * the order of their `createRevision`: the first holds the lock, and that revision is its fencing token.
 *
 * The cluster counts the TTL from the moment at which the leader receives a request. The holder counts from
 * the moment at which it sent it, and gives up a little early, so it is the first to consider the lock lost:
 *
 *     holder    sends ───── renews ───── ... ───── gives up
 *     cluster      stamps ─────────────────────────────────── expires ── grants it to another
 *
 * A pause or a clock that jumps can defeat that, so only the fencing token makes a lock safe.
 *
 * @see Hunt et al. 2010, ZooKeeper, section 2.4
 * @see Kleppmann 2016, "How to do distributed locking"
 */
import { randomUUID } from 'node:crypto'
import { checkFunction, checkOptions, invalidArgument } from '../../base/index.ts'
import {
  type ApplyResult,
  type KeyValueEntry,
  keyToString,
  maxKeyBytes,
  type WatchEvent,
  type WatchOptions,
} from '../../state/kv/index.ts'
import { OutcomeUnknownError } from '../../state/replica/index.ts'
import { LockLostError, MemberTimeoutError } from '../context/errors.ts'
import { abortable, checkCallOptions } from '../context/waits.ts'
import { LockWatch } from './lock-watch.ts'
import { isTransient, retryMs, sleep, within } from './retry.ts'

/** Options of `KeyValue.withLock`. */
export interface LockOptions {
  /**
   * How long a holder or waiter that has crashed keeps its place: 100 to 2^31 - 1 milliseconds. Keep it at
   * several election timeouts, so that the lock survives an election. Default: 10,000.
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
  /** Aborts with the caller's signal, with a `ClosedError` on `close`, and with a `LockLostError`. */
  readonly signal: AbortSignal
}) => T | Promise<T>

/** The part of `KeyValue` that a lock uses. */
interface LockStore {
  put(key: Uint8Array, value: string, options: { ttlMs: number }): Promise<ApplyResult>
  touch(key: Uint8Array, ttlMs: number): Promise<ApplyResult>
  delete(key: Uint8Array): Promise<ApplyResult>
  get(key: Uint8Array, options: { signal: AbortSignal }): Promise<KeyValueEntry | undefined>
  watch(prefix: Uint8Array, options: WatchOptions): AsyncIterable<WatchEvent>
}

/** A key consists of the name, a zero byte and a UUID. */
const maxNameBytes = maxKeyBytes - 37
const minTtlMs = 100
/** The longest delay of a Node.js timer. */
const maxDelayMs = 2 ** 31 - 1
/** The share of the TTL on which a holder relies. The rest allows for clock drift and late timers. */
const trustedShare = 0.9
const renewalsPerTtl = 3
/** An election can delay one attempt. After this many, a waiter gives up, since its renewals only add load. */
const maxSlowAttempts = 3

export class Lock {
  readonly #store: LockStore
  readonly #name: Uint8Array
  readonly #options: LockOptions
  readonly #ttlMs: number
  /** Its signal ends the wait, and is later passed to the work. */
  readonly #stop = new AbortController()
  #key: Buffer
  /** When the latest successful put or renewal was sent. */
  #confirmedAt = Number.NEGATIVE_INFINITY
  #lastPut: Promise<unknown> | undefined
  #releasing: Promise<ApplyResult | undefined> | undefined
  #isHeld = false
  #lost: LockLostError | undefined

  constructor(store: LockStore, name: Uint8Array, options: LockOptions) {
    if (name.length === 0 || name.length > maxNameBytes || name.includes(0))
      throw invalidArgument('name', `1 to ${maxNameBytes} bytes, none of them zero`, name)
    checkOptions(options, ['ttlMs', 'timeoutMs', 'signal'])
    const { ttlMs = 10_000, timeoutMs, signal } = options
    if (!Number.isInteger(ttlMs) || ttlMs < minTtlMs || ttlMs > maxDelayMs)
      throw invalidArgument('ttlMs', `an integer from ${minTtlMs} to ${maxDelayMs}`, ttlMs)
    checkCallOptions({ timeoutMs, signal })
    if (timeoutMs !== undefined && timeoutMs > maxDelayMs)
      throw invalidArgument('timeoutMs', `at most ${maxDelayMs}, or none to wait indefinitely`, timeoutMs)
    this.#store = store
    this.#name = name
    this.#key = createKey(name)
    this.#options = { timeoutMs, signal }
    this.#ttlMs = ttlMs
  }

  /** @param watches The member's watch of each lock for which it has waiters. */
  async run<T>(work: LockTask<T>, watches: Map<string, LockWatch>): Promise<T> {
    checkFunction('work', work)
    const { signal } = this.#options
    const abort = (): void => this.#stop.abort(signal?.reason)
    signal?.addEventListener('abort', abort)
    try {
      return await this.#hold(await this.#acquire(watches), work)
    } finally {
      signal?.removeEventListener('abort', abort)
    }
  }

  /** Ends the wait, or asks the work to return. The lock is kept until it does. */
  interrupt(reason: Error): void {
    this.#stop.abort(reason)
  }

  /** The key is left to expire, because the member has stopped. */
  abandon(closed: Error): void {
    if (this.#isHeld) this.#lose('its member has stopped', closed)
    else this.interrupt(closed)
  }

  /** Deletes the key. Never rejects or waits beyond the TTL, because a key that cannot be deleted expires. */
  release(): Promise<ApplyResult | undefined> {
    this.#releasing ??= within(this.#ttlMs, this.#deleteKey())
    return this.#releasing
  }

  get #renewalDueInMs(): number {
    return this.#confirmedAt + this.#ttlMs / renewalsPerTtl - performance.now()
  }

  get #remainingMs(): number {
    return this.#confirmedAt + trustedShare * this.#ttlMs - performance.now()
  }

  /** Returns the fencing token. */
  async #acquire(watches: Map<string, LockWatch>): Promise<number> {
    const { timeoutMs } = this.#options
    const expire = (ms: number): void =>
      this.#stop.abort(
        new MemberTimeoutError(
          ms,
          'the lock. Check whether it has another holder, and that there is a quorum',
        ),
      )
    const timer = timeoutMs === undefined ? undefined : setTimeout(expire, timeoutMs, timeoutMs)
    const [name, prefix] = [keyToString(this.#name), this.#key.subarray(0, this.#name.length + 1)]
    const watch = watches.get(name) ?? new LockWatch((signal) => this.#store.watch(prefix, { signal }))
    watches.set(name, watch)
    watch.join(this.#key)
    try {
      return await this.#waitForTurn(watch)
    } finally {
      if (watch.leave(this.#key)) watches.delete(name)
      clearTimeout(timer)
    }
  }

  async #waitForTurn(watch: LockWatch): Promise<number> {
    const { signal } = this.#stop
    // Do not start the work unless there is time for a renewal.
    const isPrompt = (): boolean => performance.now() - this.#confirmedAt < this.#ttlMs / 2
    for (let slowAttempts = 0; slowAttempts < maxSlowAttempts; ) {
      try {
        // A waiter renews with a put, so if its key has expired, it joins the end of the queue again.
        await this.#put()
        slowAttempts += 1
        if (!isPrompt()) continue
        const token = await within(this.#renewalDueInMs, watch.untilFirst(this.#key), signal)
        // The watch may not have reported yet that the key expired together with those before it.
        const entry = token === undefined ? undefined : await this.#store.get(this.#key, { signal })
        if (entry === undefined || entry.createRevision !== token) slowAttempts = 0
        else if (isPrompt()) return token
      } catch (error) {
        if (!isTransient(error)) throw error
        if (error instanceof OutcomeUnknownError && this.#remainingMs <= 0) this.#giveUpPlace(watch)
        await sleep(retryMs, signal)
      }
    }
    throw new LockLostError(
      this.#name,
      `its requests keep taking more than half of its TTL, so raise ttlMs above ${this.#ttlMs}`,
      undefined,
    )
  }

  /**
   * A stalled member's puts may keep its key at the head of the queue, although it never learns that. The next
   * key differs, so that a late deletion cannot affect it.
   */
  #giveUpPlace(watch: LockWatch): void {
    const old = this.#key
    this.#key = createKey(this.#name)
    watch.join(this.#key)
    watch.leave(old)
    this.#store.delete(old).catch(() => undefined)
  }

  async #put(): Promise<void> {
    const { signal } = this.#stop
    signal.throwIfAborted()
    const sentAt = performance.now()
    this.#lastPut = this.#store.put(this.#key, '', { ttlMs: this.#ttlMs })
    await abortable(this.#lastPut, signal)
    this.#confirmedAt = sentAt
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
    const released = this.#lost ? undefined : await this.release()
    if (released?.changed === false && this.#remainingMs > 0) this.#lose('its key has expired or was deleted')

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
        await sleep(Math.max(this.#renewalDueInMs, failure === undefined ? 0 : retryMs), finished)
        // After a pause, this can run before the timer.
        if (this.#remainingMs <= 0) expire()
        if (this.#lost) break
        const sentAt = performance.now()
        const { ok } = await abortable(this.#store.touch(this.#key, this.#ttlMs), finished)
        if (!ok) this.#lose('its key has expired or was deleted')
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

  /** Returns the result only if it shows whether the key still existed, which that of a retry does not. */
  async #deleteKey(): Promise<ApplyResult | undefined> {
    if (this.#lastPut === undefined) return undefined
    // A put that is still under way would create the key again.
    await Promise.allSettled([this.#lastPut])
    const expiresAt = performance.now() + this.#ttlMs
    for (let isRetry = false; performance.now() < expiresAt; isRetry = true) {
      try {
        const result = await this.#store.delete(this.#key)
        return isRetry ? undefined : result
      } catch (error) {
        if (!isTransient(error)) break
        await sleep(retryMs, undefined)
      }
    }
    return undefined
  }

  #lose(detail: string, cause?: unknown): void {
    this.#lost ??= new LockLostError(this.#name, detail, cause)
    this.#stop.abort(this.#lost)
  }
}

function createKey(name: Uint8Array): Buffer {
  return Buffer.concat([name, Buffer.from(`\0${randomUUID()}`)])
}
