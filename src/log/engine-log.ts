/**
 * The log wrapper shared by Raft and Paxos storage. It evaluates failpoints before each call, reports writes
 * that fail before they reach the log, and converts decode errors to `CorruptionError`.
 */
import type { FailpointRegistry } from '../../failpoints/index.ts'
import type { EngineSites } from '../base/index.ts'
import {
  CorruptionError,
  checkObject,
  formatValue,
  hitFailpoint,
  InjectedFailure,
  InvalidArgumentError,
  LogClosedError,
  messageOf,
  notify,
  reasonOf,
  resolveFailpoints,
  type StoreObserver,
  silentObserver,
  type WriteClass,
} from '../base/index.ts'
import type { Codec } from '../codec/index.ts'
import type { DeferrableOp, LogOp, LogStore } from './index.ts'

interface EngineLogOptions {
  readonly failpoints: FailpointRegistry | undefined
  /** The observer for failures in this wrapper. The log reports its own failures to its own observer. */
  readonly observer: StoreObserver | undefined
  readonly sites: EngineSites
}

/** The log operations that implement one storage call. */
export interface EngineWrite {
  readonly class: WriteClass
  readonly ops: readonly LogOp[]
}

/** Error context for a value that cannot be decoded. */
interface DecodeContext {
  readonly index?: number
  readonly actualBytes?: number
}

export class EngineLog {
  readonly log: LogStore
  readonly #failpoints: FailpointRegistry
  readonly #observer: StoreObserver
  readonly #sites: EngineSites

  constructor(log: LogStore, { failpoints, observer, sites }: EngineLogOptions) {
    checkObject('log', log, 'a log store, such as the result of `openLog`')
    this.log = log
    this.#failpoints = resolveFailpoints(failpoints)
    this.#failpoints.declare(sites.all)
    this.#observer = observer ?? silentObserver
    this.#sites = sites
  }

  /**
   * Commits or defers the operations returned by `translate`. A commit is durable on return.
   *
   * @param failureClass The write class to report if `translate` or a failpoint throws.
   * @param translate Validates and encodes the arguments, and returns `undefined` if there is nothing to
   *   write. It runs first, so an invalid value leaves the log unchanged.
   */
  write(operation: string, failureClass: WriteClass, translate: () => EngineWrite | undefined): void {
    const write = this.#prepareWrite(operation, failureClass, translate)
    if (write?.class === 'deferred') this.log.defer(write.ops as readonly DeferrableOp[], operation)
    else if (write !== undefined) this.log.commit(write.ops, operation)
  }

  /** Makes the operations visible at once, and resolves when they and all earlier writes are durable. */
  writeAsync(operation: string, translate: () => EngineWrite | undefined): Promise<void> {
    const { ops } = this.#prepareWrite(operation, 'commit', translate) ?? { ops: [] }
    return this.log.write(ops, operation)
  }

  /**
   * Reads and decodes the metadata under `key`. Returns `undefined` if the key is absent.
   * @throws {CorruptionError} If `decode` throws or returns `undefined`.
   */
  readMeta<V>(key: string, decode: (bytes: Uint8Array) => V | undefined): V | undefined {
    const bytes = this.log.getMeta(key)
    if (bytes === undefined) return undefined
    const context = { actualBytes: bytes.length }
    const describe = (): string => `"${key}" of ${bytes.length} bytes`
    const value = this.decodeOrThrow(context, describe, () => decode(bytes))
    if (value !== undefined) return value
    throw this.reportCorruption(context, `${describe()} is malformed`)
  }

  /** Runs `decode`, and converts any error to a `CorruptionError` about the value that `describe` names. */
  decodeOrThrow<V>(context: DecodeContext, describe: () => string, decode: () => V): V {
    try {
      return decode()
    } catch (cause) {
      throw this.reportCorruption(context, `${describe()} cannot be decoded (${messageOf(cause)})`, cause)
    }
  }

  /**
   * Evaluates the read failpoint.
   * @throws {CorruptionError} If it injects a failure.
   */
  assertReadable(index?: number): void {
    const site = this.#sites.read
    const injected = this.#failpoints.hit(site)
    if (injected === undefined) return
    const context = index === undefined ? {} : { index }
    throw this.reportCorruption(
      context,
      `failure injected at failpoint ${site}`,
      new InjectedFailure(site, injected),
    )
  }

  /** Reports a `CorruptionError` to the observer, and returns it for the caller to throw. */
  reportCorruption(context: DecodeContext, detail: string, cause?: unknown): CorruptionError {
    const log = this.log.name
    const error = new CorruptionError({ log, ...context }, detail, { cause })
    notify(() => this.#observer.onReadFailure?.({ log, error }))
    return error
  }

  /** Runs `translate` and the write failpoints, and reports any failure to the observer. */
  #prepareWrite(
    operation: string,
    writeClass: WriteClass,
    translate: () => EngineWrite | undefined,
  ): EngineWrite | undefined {
    const startedAt = performance.now()
    try {
      const write = translate()
      const context = { log: this.log.name, operation }
      hitFailpoint(this.#failpoints, this.#sites.siteFor(operation), context)
      if (write?.class === 'deferred') hitFailpoint(this.#failpoints, this.#sites.deferredWrite, context)
      return write
    } catch (error) {
      if (error instanceof LogClosedError) throw error // A closed log emits no events.
      const event = {
        log: this.log.name,
        operation,
        class: writeClass,
        reason: reasonOf(error),
        durationMs: performance.now() - startedAt,
        error,
      } as const
      notify(() => this.#observer.onWriteFailure?.(event))
      throw error
    }
  }
}

/** Metadata keys that identify an engine: each is written early, and by that engine only. */
const identifyingKeys = {
  Raft: ['raft.head', 'raft.vote'],
  Paxos: ['paxos.promise', 'paxos.accepted_round'],
} as const

/** @throws {InvalidArgumentError} If another engine has written to `log`. */
export function assertOwnLog(log: LogStore, engine: keyof typeof identifyingKeys): void {
  for (const [other, keys] of Object.entries(identifyingKeys))
    if (other !== engine && keys.some((key) => log.getMeta(key) !== undefined))
      throw new InvalidArgumentError(
        'log',
        `Cannot use log "${log.name}" for ${engine}: it belongs to a ${other} node. Use a separate log for each engine`,
      )
}

/**
 * Encodes `value`. The result is valid only until the codec's next call, because it may reuse its buffer.
 * @throws {InvalidArgumentError} If the codec throws.
 */
export function encodeWith<V>(codec: Codec<V>, value: V, argumentName: () => string): Uint8Array {
  try {
    return codec.encode(value)
  } catch (cause) {
    const argument = argumentName()
    throw new InvalidArgumentError(
      argument,
      `Cannot store ${argument}: the codec failed to encode ${formatValue(value)} (${messageOf(cause)}); nothing was written`,
      { cause },
    )
  }
}
