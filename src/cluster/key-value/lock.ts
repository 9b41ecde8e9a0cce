/**
 * One call of `kv.withLock`. Each call puts a key with a TTL under the lock's name. These keys form a queue in
 * the order of their `createRevision`: the first holds the lock, and that revision is its fencing token. Every
 * other call watches only the key before its own, so a release wakes one waiter.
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
  maxKeyBytes,
  type WatchEvent,
  type WatchOptions,
} from '../../kv/index.ts'
import { LockLostError, MemberTimeoutError } from '../context/errors.ts'
import { abortable, checkCallOptions } from '../context/waits.ts'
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
  scan(options: {
    prefix: Uint8Array
    limit: number
    maxBytes: number
    signal: AbortSignal
  }): Promise<{ readonly entries: readonly KeyValueEntry[] }>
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
/** An election can delay a grant. If it happens this often, writes are too slow for the TTL. */
const maxSlowGrants = 3

export class Lock {
  readonly #store: LockStore
  readonly #name: Uint8Array
  readonly #key: Buffer
  readonly #options: LockOptions
  readonly #ttlMs: number
  /** Its signal ends the wait, and is later passed to the work. */
  readonly #stop = new AbortController()
  /** When the latest successful put or renewal was sent. */
  #confirmedAt = Number.NEGATIVE_INFINITY
  #lastPut: Promise<unknown> | undefined
  #releasing: Promise<ApplyResult | undefined> | undefined
  #isHeld = false
  #lost: LockLostError | undefined

  constructor(store: LockStore, name: Uint8Array, options: LockOptions) {
    if (name.length === 0 || name.length > maxNameBytes)
      throw invalidArgument('name', `1 to ${maxNameBytes} bytes`, name.length)
    checkOptions(options, ['ttlMs', 'timeoutMs', 'signal'])
    const { ttlMs = 10_000, timeoutMs, signal } = options
    if (!Number.isInteger(ttlMs) || ttlMs < minTtlMs || ttlMs > maxDelayMs)
      throw invalidArgument('ttlMs', `an integer from ${minTtlMs} to ${maxDelayMs}`, ttlMs)
    checkCallOptions({ timeoutMs, signal })
    if (timeoutMs !== undefined && timeoutMs > maxDelayMs)
      throw invalidArgument('timeoutMs', `at most ${maxDelayMs}, or none to wait indefinitely`, timeoutMs)
    this.#store = store
    this.#name = name
    this.#key = Buffer.concat([name, Buffer.from(`\0${randomUUID()}`)])
    this.#options = { timeoutMs, signal }
    this.#ttlMs = ttlMs
  }

  async run<T>(work: LockTask<T>): Promise<T> {
    checkFunction('work', work)
    const { signal } = this.#options
    const abort = (): void => this.#stop.abort(signal?.reason)
    signal?.addEventListener('abort', abort)
    try {
      return await this.#hold(await this.#acquire(), work)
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
  async #acquire(): Promise<number> {
    const { timeoutMs } = this.#options
    const expire = (ms: number): void =>
      this.#stop.abort(
        new MemberTimeoutError(
          ms,
          'the lock. Check whether it has another holder, and that there is a quorum',
        ),
      )
    const timer = timeoutMs === undefined ? undefined : setTimeout(expire, timeoutMs, timeoutMs)
    try {
      return await this.#waitForTurn()
    } finally {
      clearTimeout(timer)
    }
  }

  async #waitForTurn(): Promise<number> {
    const { signal } = this.#stop
    let predecessor: KeyValueEntry | undefined
    for (let slowGrants = 0; slowGrants < maxSlowGrants; ) {
      try {
        // A waiter renews with a put, so if its key has expired, it joins the end of the queue again.
        if (predecessor === undefined || this.#renewalDueInMs <= 0) await this.#put()
        if (predecessor && !(await this.#leavesBeforeRenewal(predecessor))) continue
        const queue = await this.#readQueue()
        const position = queue.findIndex(({ key }) => key.equals(this.#key))
        predecessor = queue[position - 1]
        // Do not start the work unless there is time for a renewal.
        const isPrompt = performance.now() - this.#confirmedAt < this.#ttlMs / 2
        if (position === 0 && isPrompt) return (queue[0] as KeyValueEntry).createRevision
        slowGrants = predecessor ? 0 : slowGrants + 1
      } catch (error) {
        if (!isTransient(error)) throw error
        await sleep(retryMs, signal)
      }
    }
    throw new LockLostError(
      this.#name,
      `each grant took more than half of its TTL, so raise ttlMs above ${this.#ttlMs}`,
      undefined,
    )
  }

  async #put(): Promise<void> {
    const { signal } = this.#stop
    signal.throwIfAborted()
    const sentAt = performance.now()
    this.#lastPut = this.#store.put(this.#key, '', { ttlMs: this.#ttlMs })
    await abortable(this.#lastPut, signal)
    this.#confirmedAt = sentAt
  }

  async #readQueue(): Promise<KeyValueEntry[]> {
    const prefix = this.#key.subarray(0, this.#name.length + 1)
    const all = Number.MAX_SAFE_INTEGER
    const { entries } = await this.#store.scan({
      prefix,
      limit: all,
      maxBytes: all,
      signal: this.#stop.signal,
    })
    // A longer key belongs to a lock whose name has a zero byte.
    return entries
      .filter(({ key }) => key.length === this.#key.length)
      .sort((a, b) => a.createRevision - b.createRevision)
  }

  /** Waits until the entry has left the queue, or a renewal is due. Looks at least once, however slow reads are. */
  async #leavesBeforeRenewal({ key, createRevision }: KeyValueEntry): Promise<boolean> {
    const ended = new AbortController()
    let timer: NodeJS.Timeout | undefined
    const watch = async (): Promise<void> => {
      for await (const event of this.#store.watch(key, { signal: ended.signal })) {
        const [entry] = event.kind === 'reset' ? event.entries : event.kind === 'put' ? [event] : []
        // With another revision, it has expired and joined again behind this call.
        if (entry?.createRevision !== createRevision) return
        timer ??= setTimeout(() => ended.abort(), Math.max(0, this.#renewalDueInMs))
      }
    }
    try {
      await abortable(watch(), this.#stop.signal)
      return true
    } catch (error) {
      if (!ended.signal.aborted) throw error
      return false
    } finally {
      clearTimeout(timer)
      ended.abort()
    }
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
