/**
 * A log as the storage of an engine uses it. Paxos and Raft storage translate their contracts into the log's operations; what
 * they do around each call is the same and is here: hit the failpoint site in front of it, report what is refused before the
 * log hears of it, and call what does not decode corrupt.
 */
import type { FailpointRegistry } from '../../failpoints/index.ts'
import type { EngineSites } from '../base/index.ts'
import {
  CorruptionError,
  checkObject,
  failIfAsked,
  failpointsOr,
  InjectedFailure,
  InvalidArgumentError,
  LogClosedError,
  messageOf,
  notify,
  reasonOf,
  type StoreObserver,
  show,
  silentObserver,
  type WriteClass,
} from '../base/index.ts'
import type { Codec } from '../codec/index.ts'
import type { DeferrableOp, LogOp, LogStore } from './index.ts'

export interface EngineLogOptions {
  readonly failpoints: FailpointRegistry | undefined
  /** Told of the writes that fail before they reach the log; the log tells its own observer of the others. */
  readonly observer: StoreObserver | undefined
  readonly sites: EngineSites
}

/** What a call means to the log. */
export interface EngineWrite {
  readonly class: WriteClass
  readonly ops: readonly LogOp[]
}

/** Where something that does not decode was found. */
export interface EnginePlace {
  readonly index?: number
  readonly actualBytes?: number
}

export class EngineLog {
  readonly log: LogStore
  readonly #failpoints: FailpointRegistry
  readonly #observer: StoreObserver
  readonly #sites: EngineSites

  constructor(log: LogStore, { failpoints, observer, sites }: EngineLogOptions) {
    checkObject('log', log, 'a log store, such as `openLog` returns')
    this.log = log
    this.#failpoints = failpointsOr(failpoints)
    this.#failpoints.declare(sites.all)
    this.#observer = observer ?? silentObserver
    this.#sites = sites
  }

  /**
   * Writes what `translate` gives: durable when it returns, unless it is deferred. Everything is checked and encoded before the log
   * hears of it, so a bad value leaves nothing behind. `undefined`: there is nothing to write. `assumed` is the class that is
   * reported when it throws.
   */
  write(operation: string, assumed: WriteClass, translate: () => EngineWrite | undefined): void {
    const write = this.#refusing(operation, assumed, translate)
    if (write?.class === 'deferred') this.log.defer(write.ops as readonly DeferrableOp[], operation)
    else if (write !== undefined) this.log.commit(write.ops, operation)
  }

  /** As {@link write}, but only visible when it returns. The promise resolves when it, and all that was written before, is durable. */
  writeSoon(operation: string, translate: () => EngineWrite | undefined): Promise<void> {
    const { ops } = this.#refusing(operation, 'commit', translate) ?? { ops: [] }
    return this.log.write(ops, operation)
  }

  /** The metadata stored under `key`, decoded. `decode` returns `undefined` for what is not what it should be. */
  readMeta<V>(key: string, decode: (bytes: Uint8Array) => V | undefined): V | undefined {
    const bytes = this.log.getMeta(key)
    if (bytes === undefined) return undefined
    const place = { actualBytes: bytes.length }
    const what = (): string => `"${key}" of ${bytes.length} bytes`
    const value = this.decoding(place, what, () => decode(bytes))
    if (value !== undefined) return value
    throw this.corrupt(place, `${what()} is not what it should be`)
  }

  /** What `decode` returns. @throws {CorruptionError} it throws */
  decoding<V>(place: EnginePlace, what: () => string, decode: () => V): V {
    try {
      return decode()
    } catch (cause) {
      throw this.corrupt(place, `${what()} does not decode (${messageOf(cause)})`, cause)
    }
  }

  /** Hits the site in front of a read. @throws {CorruptionError} it is armed to fail */
  assertReadable(index?: number): void {
    const site = this.#sites.read
    const asked = this.#failpoints.hit(site)
    if (asked === undefined) return
    const place = index === undefined ? {} : { index }
    throw this.corrupt(place, `the failpoint ${site} says so`, new InjectedFailure(site, asked))
  }

  /** The error to throw, which the observer was told of. */
  corrupt(place: EnginePlace, what: string, cause?: unknown): CorruptionError {
    const log = this.log.name
    const error = new CorruptionError({ log, ...place }, what, { cause })
    notify(() => this.#observer.onReadFailure?.({ log, error }))
    return error
  }

  /** Reports what is refused here, as the log reports what it refuses. */
  #refusing(
    operation: string,
    writeClass: WriteClass,
    translate: () => EngineWrite | undefined,
  ): EngineWrite | undefined {
    const startedAt = performance.now()
    try {
      const write = translate()
      const at = { log: this.log.name, operation }
      failIfAsked(this.#failpoints, this.#sites.of(operation), at)
      if (write?.class === 'deferred') failIfAsked(this.#failpoints, this.#sites.deferredWrite, at)
      return write
    } catch (error) {
      if (error instanceof LogClosedError) throw error // nothing is told of a log after its end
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

/** Metadata that an engine soon has, and no other. */
const marks = {
  Raft: ['raft.head', 'raft.vote'],
  Paxos: ['paxos.promise', 'paxos.accepted_round'],
} as const

/** @throws {InvalidArgumentError} another engine has written to `log` */
export function assertOwnLog(log: LogStore, engine: keyof typeof marks): void {
  for (const [other, keys] of Object.entries(marks))
    if (other !== engine && keys.some((key) => log.getMeta(key) !== undefined))
      throw new InvalidArgumentError(
        'log',
        `Cannot use log "${log.name}" for ${engine}: it is of a ${other} node; give each engine a log of its own`,
      )
}

/**
 * What `codec` makes of `value`: valid until it encodes the next, as it may use its buffer again.
 * @throws {InvalidArgumentError} it does not encode `value`
 */
export function encodeWith<V>(codec: Codec<V>, value: V, nameOf: () => string): Uint8Array {
  try {
    return codec.encode(value)
  } catch (cause) {
    const argument = nameOf()
    throw new InvalidArgumentError(
      argument,
      `Cannot store ${argument}: its codec does not encode ${show(value)} (${messageOf(cause)}); nothing was written`,
      { cause },
    )
  }
}
