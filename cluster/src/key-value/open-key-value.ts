/** A replicated key-value store. See `cluster/docs/guide.md`. */

import { join } from 'node:path'
import { CorruptionError, InvalidArgumentError, OverloadedError, PoisonedError } from 'holdfast'
import {
  checkBytes,
  checkDirectory,
  checkIndex,
  checkObject,
  checkOptions,
  findLimitViolation,
  formatValue,
  type KeyValueEntry,
  privateSlab,
  toKeyValueEntry,
  type WatchEvent,
  type WatchOptions,
  watchStore,
} from 'holdfast/internal'
import {
  type ApplyResult,
  type Command,
  FileStateMachine,
  type KeyValueStore,
  LmdbStateMachine,
  maxKeyBytes,
  maxTtlMs,
  type StateDigest,
} from 'holdfast/kv'
import { MemberFailedError, QuotaExceededError, StateDivergedError } from '../context/errors.ts'
import type { CallOptions } from '../context/waits.ts'
import { type Member, type MemberOptions, openMember } from '../member/open-member.ts'
import { maxCommandBytes, NoQuorumError, type ProposeOptions } from '../replica/index.ts'

/** A key or value. Strings are stored as UTF-8. */
export type KeyValueData = string | Uint8Array

/** Options of {@link openKeyValue}. */
export interface KeyValueOptions extends Omit<MemberOptions<Command, ApplyResult>, 'machine'> {
  /**
   * `file` keeps the state in memory, and `lmdb` on disk. LMDB has no checksums on its pages, so a damaged one can
   * make this member report a key as missing, or crash it. Members may differ. Default: `file`.
   */
  readonly backend?: 'file' | 'lmdb' | undefined
}

export interface PutOptions extends ProposeOptions {
  /** Lifetime of the key: an integer from 1 to 9 * 10^12 milliseconds. Default: the key never expires. */
  readonly ttlMs?: number | undefined
}

export interface ConditionOptions extends ProposeOptions {
  /** The value that the key must have. Otherwise nothing changes, and the code is `CAS_MISMATCH`. */
  readonly expected?: KeyValueData | undefined
}

/** The range, order and page size of a scan. */
export interface KeyValueScanOptions extends CallOptions {
  readonly prefix?: KeyValueData | undefined
  /** Inclusive lower bound. */
  readonly gte?: KeyValueData | undefined
  /** Exclusive upper bound. */
  readonly lt?: KeyValueData | undefined
  /** Maximum number of entries. Default: 1,000. */
  readonly limit?: number | undefined
  /** Limit on the size of a page's keys and values, which only its first entry may exceed. Default: 4 MiB. */
  readonly maxBytes?: number | undefined
  /** Whether to scan in descending key order. Default: false. */
  readonly reverse?: boolean | undefined
}

/** One page of a scan, read at a single revision. */
export interface KeyValuePage {
  readonly entries: readonly KeyValueEntry[]
  /** Revision at which the page was read. */
  readonly revision: number
  /** Cursor for the next page, if there is one. Pass it as `gte`, or as `lt` in a reverse scan. */
  readonly next: Buffer | undefined
}

/**
 * One member of a replicated key-value store. Keys have 1 to 1,024 bytes, and a write has at most 4 MiB.
 *
 * Writes are durable on a quorum when they resolve, and fail like `Member.propose`. Reads are linearizable,
 * and fail like `Member.read`. Invalid arguments are rejected with `InvalidArgumentError`.
 */
export interface KeyValue extends AsyncDisposable {
  /** The underlying member, for status, membership and leadership. */
  readonly member: Member<Command, ApplyResult>
  /** Local reads, which need no quorum and may be stale. They throw while the member is `failed`. */
  readonly store: Pick<KeyValueStore, 'applied' | 'get' | 'getMulti' | 'scan' | 'size' | 'digest'>
  /**
   * Sets a key, replacing any previous value and TTL.
   *
   * @throws {QuotaExceededError} If the store would grow beyond its quota.
   */
  put(key: KeyValueData, value: KeyValueData, options?: PutOptions): Promise<ApplyResult>
  /**
   * Sets a key if it has the value `expected`, where `null` means absent. `ok` reports whether it did.
   *
   * @throws {QuotaExceededError} If the key has that value, but the store would grow beyond its quota.
   */
  compareAndSwap(
    key: KeyValueData,
    expected: KeyValueData | null,
    value: KeyValueData,
    options?: PutOptions,
  ): Promise<ApplyResult>
  /** Deletes a key. `changed` reports whether it was deleted. */
  delete(key: KeyValueData, options?: ConditionOptions): Promise<ApplyResult>
  /** Makes a key expire `ttlMs` from now. `ok` is false if it is missing or lacks the expected value. */
  touch(key: KeyValueData, ttlMs: number, options?: ConditionOptions): Promise<ApplyResult>
  /**
   * Limits the total size of the live keys and values on every member, or removes the limit if `bytes` is 0.
   * Reads, deletes and writes that do not grow the store work at any size. A new store has no quota.
   */
  setQuota(bytes: number, options?: ProposeOptions): Promise<ApplyResult>
  /** Resolves with `undefined` if the key is missing or has expired. */
  get(key: KeyValueData, options?: CallOptions): Promise<KeyValueEntry | undefined>
  /** Reads one page of entries in byte order. */
  scan(options?: KeyValueScanOptions): Promise<KeyValuePage>
  /**
   * Watches the keys under `prefix`. The first event is a `reset` with their current contents, read
   * linearizably. Each change then follows as this member applies it. If changes were missed, another `reset`
   * is yielded in their place. The watch waits while there is no quorum, and while the member reopens or
   * repairs its store. It ends on {@link close}.
   *
   * @throws {ClosedError} If the member stops for another reason.
   * @throws {MemberFailedError} If the member's state has diverged.
   */
  watch(prefix?: KeyValueData, options?: WatchOptions): AsyncGenerator<WatchEvent, void, undefined>
  /** Catches up and hashes the entire state. Members at the same index have equal digests. */
  digest(): Promise<StateDigest>
  /** Closes the member and the store. Idempotent. */
  close(): Promise<void>
}

/**
 * Opens a member whose state machine is a key-value store in the `state` subdirectory. Fails like
 * `openMember`.
 *
 * @throws {IdentityMismatchError} If the state belongs to another node or the other backend.
 * @throws {ReplicaMismatchError} If the state is ahead of the log.
 */
export async function openKeyValue(options: KeyValueOptions): Promise<KeyValue> {
  checkObject('options', options, '{ directory, id, members, transport }')
  const { backend = 'file', ...memberOptions } = options
  const { directory, cluster = 'cluster', id, observer, failpoints, allowUnlocked } = memberOptions
  checkDirectory(directory)
  if (backend !== 'file' && backend !== 'lmdb')
    throw new InvalidArgumentError(
      'backend',
      `Invalid backend: expected "file" or "lmdb", got ${formatValue(backend)}`,
    )
  if ('machine' in options)
    throw new InvalidArgumentError('machine', 'Unknown option "machine". To run your own, use openMember')
  const Store = backend === 'file' ? FileStateMachine : LmdbStateMachine
  const storeOptions = { name: `${cluster}-${id}`, observer, failpoints, allowUnlocked }
  const machine = new Store(join(directory, 'state'), storeOptions)
  return new ReplicatedKeyValue(await openMember({ ...memberOptions, machine }), machine)
}

const watchRetryMs = 100

/**
 * The errors after which a watch retries. After `MemberFailedError`, `CorruptionError` or `PoisonedError`,
 * the member reopens or repairs its store. If it cannot, the retry fails with an error that ends the watch.
 */
const transientErrors = [NoQuorumError, OverloadedError, MemberFailedError, CorruptionError, PoisonedError]

const limits = {
  KEY_EMPTY: ['key', 'at least one byte'],
  KEY_TOO_LONG: ['key', `at most ${maxKeyBytes} bytes`],
  VALUE_TOO_LARGE: ['value', `less than ${maxCommandBytes} bytes`],
  TTL_INVALID: ['ttlMs', `an integer from 1 to ${maxTtlMs}`],
} as const

class ReplicatedKeyValue implements KeyValue {
  readonly member: Member<Command, ApplyResult>
  readonly store: KeyValueStore
  readonly #closeMember: () => Promise<void>
  #closing: Promise<void> | undefined

  constructor(member: Member<Command, ApplyResult>, store: KeyValueStore) {
    const close = (): Promise<void> => this.close()
    this.#closeMember = member.close
    // Closing the member is a planned stop too, so it must end the watches without an error.
    this.member = Object.assign(member, { close, [Symbol.asyncDispose]: close })
    this.store = store
  }

  async put(key: KeyValueData, value: KeyValueData, options: PutOptions = {}) {
    return await this.#propose({ kind: 'put', ...putFields(key, value, options) }, options)
  }

  async compareAndSwap(
    key: KeyValueData,
    from: KeyValueData | null,
    to: KeyValueData,
    options: PutOptions = {},
  ) {
    const expected = from === null ? null : toBytes('expected', from)
    return await this.#propose({ kind: 'cas', expected, ...putFields(key, to, options) }, options)
  }

  async delete(key: KeyValueData, options: ConditionOptions = {}) {
    return await this.#propose({ kind: 'delete', ...conditionFields(key, options) }, options)
  }

  async touch(key: KeyValueData, ttlMs: number, options: ConditionOptions = {}) {
    return await this.#propose({ kind: 'touch', ttlMs, ...conditionFields(key, options) }, options)
  }

  async setQuota(bytes: number, options?: ProposeOptions) {
    checkIndex('bytes', bytes)
    return await this.member.propose({ kind: 'quota', quotaBytes: bytes }, options)
  }

  async get(key: KeyValueData, options?: CallOptions) {
    const bytes = toBytes('key', key)
    const found = await this.member.read(() => this.store.get(bytes), options)
    // The caller owns the key, so it cannot stay in the private slab.
    return found && toKeyValueEntry(new Uint8Array(bytes), found)
  }

  async scan(options: KeyValueScanOptions = {}) {
    checkOptions(options, ['prefix', 'gte', 'lt', 'limit', 'maxBytes', 'reverse', 'signal', 'timeoutMs'])
    const { prefix = '', gte = '', lt, limit = 1000, maxBytes, reverse = false, signal, timeoutMs } = options
    const range = {
      prefix: toBytes('prefix', prefix),
      gte: toBytes('gte', gte),
      ...(lt !== undefined && { lt: toBytes('lt', lt) }),
    }
    const scan = () => this.store.scan({ ...range, limit, maxBytes, reverse })
    const { items, at, next } = await this.member.read(scan, { signal, timeoutMs })
    return { entries: items.map((item) => toKeyValueEntry(...item)), revision: at.revision, next }
  }

  async *watch(prefix: KeyValueData = '', options: WatchOptions = {}) {
    const bytes = toBytes('prefix', prefix)
    const signal = options?.signal
    // The store's watch ends when the store closes. The next read then says whether the member will reopen it.
    while (!this.#closing) {
      try {
        yield* await this.member.read(() => watchStore(this.store, bytes, options), { signal })
      } catch (error) {
        if (this.#closing) return
        if (!isTransient(error)) throw error
        await new Promise((resolve) => setTimeout(resolve, watchRetryMs))
        signal?.throwIfAborted()
      }
    }
  }

  async digest() {
    await this.member.read(() => undefined)
    return await this.store.digest({ deep: true })
  }

  close() {
    this.#closing ??= this.#closeMember()
    return this.#closing
  }

  [Symbol.asyncDispose]() {
    return this.close()
  }

  async #propose(command: Command, { idempotencyKey, signal }: ProposeOptions): Promise<ApplyResult> {
    checkLimits(command)
    const result = await this.member.propose(command, { idempotencyKey, signal })
    // Throw instead of returning this code. Callers rarely check the result of a put, and would mistake a
    // compare-and-swap that exceeded the quota for one whose comparison failed.
    if (result.code === 'QUOTA_EXCEEDED') throw new QuotaExceededError()
    return result
  }
}

function isTransient(error: unknown): boolean {
  if (error instanceof MemberFailedError && error.cause instanceof StateDivergedError) return false
  return transientErrors.some((type) => error instanceof type)
}

function checkLimits(command: Command): void {
  const violation = findLimitViolation(command)
  if (violation === undefined) return
  const [argument, expected] = limits[violation]
  throw new InvalidArgumentError(argument, `Invalid ${argument}: expected ${expected}`)
}

function putFields(key: KeyValueData, value: KeyValueData, options: PutOptions) {
  checkOptions(options, ['ttlMs', 'idempotencyKey', 'signal'])
  return { key: toBytes('key', key), value: toBytes('value', value), ttlMs: options.ttlMs }
}

function conditionFields(key: KeyValueData, options: ConditionOptions) {
  checkOptions(options, ['expected', 'idempotencyKey', 'signal'])
  const expected = options.expected === undefined ? undefined : toBytes('expected', options.expected)
  return { key: toBytes('key', key), expected }
}

/** Copies `data`, because the caller may reuse its buffer while a read waits for a quorum. */
function toBytes(argument: string, data: KeyValueData): Buffer {
  // UTF-8 replaces every lone surrogate with U+FFFD, so different strings would become the same key.
  if (typeof data === 'string' && data.isWellFormed()) return privateSlab.encode(data)
  checkBytes(argument, data, 'a well-formed string or a Uint8Array')
  return privateSlab.copy(data)
}
