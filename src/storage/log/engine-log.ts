/**
 * The log wrapper shared by Raft and Paxos storage. It evaluates failpoints before each call, reports writes
 * that fail before they reach the log, and converts decode errors to `CorruptionError`.
 */
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import type { Durability, EngineSites } from '../../base/index.ts'
import {
  CorruptionError,
  checkObject,
  hitFailpoint,
  InjectedFailure,
  InvalidArgumentError,
  messageOf,
  reportFailure,
  resolveFailpoints,
  type StoreObserver,
  silentObserver,
} from '../../base/index.ts'
import type { DeferrableOp, LabeledLog, LogOp, LogStore } from './log-store.ts'

interface EngineLogOptions {
  readonly failpoints: FailpointRegistry | undefined
  /** The observer for failures in this wrapper. The log reports its own failures to its own observer. */
  readonly observer: StoreObserver | undefined
  readonly sites: EngineSites
}

/** Error context for a value that cannot be decoded. */
interface DecodeContext {
  readonly index?: number
  readonly actualBytes?: number
}

export class EngineLog {
  readonly log: LabeledLog
  readonly #failpoints: FailpointRegistry
  readonly #observer: StoreObserver
  readonly #sites: EngineSites

  constructor(log: LogStore, { failpoints, observer, sites }: EngineLogOptions) {
    checkObject('log', log, 'a log store, such as the result of `openLog`')
    this.log = log
    this.#failpoints = resolveFailpoints(failpoints)
    this.#observer = observer ?? silentObserver
    this.#sites = sites
  }

  /**
   * Evaluates the write failpoints, and passes `ops` to the log.
   * @param parts The distinct operations that `operation` combines, if any. Each has its own failpoint.
   */
  write(operation: string, durability: Durability, ops: readonly LogOp[], parts?: readonly string[]): void {
    const context = { log: this.log.name, operation }
    try {
      hitFailpoint(this.#failpoints, this.#sites.siteFor(operation), context)
      for (const part of parts ?? []) hitFailpoint(this.#failpoints, this.#sites.siteFor(part), context)
      if (durability === 'deferred') hitFailpoint(this.#failpoints, this.#sites.deferredWrite, context)
    } catch (error) {
      throw this.reportRejection(operation, error, parts)
    }
    const label = { operation, parts }
    if (durability === 'blocking') this.log.writeSync(ops, label)
    else if (durability === 'background') this.log.stage(ops, label)
    else this.log.defer(ops as readonly DeferrableOp[], label)
  }

  /** Reports a write that failed before it reached the log, and returns `error` for the caller to throw. */
  reportRejection(operation: string, error: unknown, parts?: readonly string[]): unknown {
    const batch = parts?.length ? parts : [operation]
    return reportFailure(this.#observer, { log: this.log.name, store: 'log', operation, batch, error })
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
    reportFailure(this.#observer, { log, store: 'log', operation: 'read', error })
    return error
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
