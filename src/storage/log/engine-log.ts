/**
 * The log wrapper shared by Raft and Paxos storage. It records the kind of the store, evaluates failpoints before
 * each call, reports writes that fail before they reach the log, and converts decode errors to `CorruptionError`.
 */
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import type { Path } from '../../base/files/index.ts'
import type { Durability, EngineSites } from '../../base/index.ts'
import {
  CorruptionError,
  checkFields,
  checkObject,
  checkOptions,
  hitNeverInDoubt,
  IdentityMismatchError,
  InjectedFailure,
  InvalidArgumentError,
  messageOf,
  reportFailure,
  reportOpenFailure,
  resolveFailpoints,
  WriteGuard,
} from '../../base/index.ts'
import type { DeferrableOp, LabeledLog, LogOp, LogStore } from './log-store.ts'
import { type PackedOp, unpackOp } from './packed-entries.ts'
import { type EngineKind, readKind, recordKind } from './reserved-keys.ts'
import { StoredLog } from './stored-log.ts'
import type { EntryCopier } from './visible-entries.ts'

/** Error context for a value that cannot be decoded. */
interface DecodeContext {
  readonly index?: number
  readonly actualBytes?: number
}

/**
 * The usual advice for corruption is to rebuild the node. But every node runs the same codec, so if the codec
 * is at fault, the operator would rebuild all of them.
 */
const codecAdvice =
  'The bytes passed their checksum, so check the codec first. Rebuild this node only if its peers can decode ' +
  'the same value with the same codec'

export class EngineLog {
  readonly log: LabeledLog
  readonly #failpoints: FailpointRegistry
  readonly #sites: EngineSites
  /**
   * Refuses a write from a failpoint's callback. A failpoint is hit after its write has been checked and
   * planned, so that write would not know of the callback's, and could undo it.
   */
  readonly #guard: WriteGuard
  /** The kind that the first write must record. Opening writes nothing, so that it also works on a view. */
  #unrecordedKind: EngineKind | undefined

  /** @throws {IdentityMismatchError} If `log` is another kind of store. */
  constructor(log: LogStore, kind: EngineKind, sites: EngineSites) {
    this.log = log
    this.#failpoints = resolveFailpoints(log.failpoints)
    this.#sites = sites
    this.#guard = new WriteGuard({ location: `on log "${log.name}"`, activity: 'writes' })
    assertEngineKind(log, kind)
    this.#unrecordedKind = readKind(log) === undefined ? kind : undefined
  }

  /**
   * Evaluates the write failpoints, and passes `ops` to the log.
   * @param parts The distinct operations that `operation` combines, if any. Each has its own failpoint.
   */
  write(
    operation: string,
    durability: Durability,
    ops: readonly PackedOp[],
    parts?: readonly string[],
  ): void {
    if (!this.#failpoints.isIdle || this.#guard.isInside) this.#hitWriteSites(operation, durability, parts)
    const label = { operation, parts }
    const kind = ops.length > 0 ? this.#unrecordedKind : undefined
    const given = StoredLog.takesPackedEntries(this.log) ? (ops as readonly LogOp[]) : ops.map(unpackOp)
    const all = kind === undefined ? given : [recordKind(kind), ...given]
    if (durability === 'blocking') this.log.writeSync(all, label)
    else if (durability === 'background') this.log.stage(all, label)
    else this.log.defer(all as readonly DeferrableOp[], label)
    if (kind !== undefined) this.#unrecordedKind = undefined
  }

  #hitWriteSites(operation: string, durability: Durability, parts: readonly string[] | undefined): void {
    const context = { log: this.log.name, operation }
    try {
      this.#guard.enter(operation)
      try {
        hitNeverInDoubt(this.#failpoints, this.#sites.siteFor(operation), context)
        for (const part of parts ?? []) hitNeverInDoubt(this.#failpoints, this.#sites.siteFor(part), context)
        if (durability === 'deferred') hitNeverInDoubt(this.#failpoints, this.#sites.deferredWrite, context)
      } finally {
        this.#guard.leave()
      }
    } catch (error) {
      throw this.reportRejection(operation, error, parts)
    }
  }

  /** Reports a write that failed before it reached the log, and returns `error` for the caller to throw. */
  reportRejection(operation: string, error: unknown, parts?: readonly string[]): unknown {
    const batch = parts?.length ? [...parts] : [operation]
    return reportFailure(this.log.observer, { log: this.log.name, store: 'log', operation, batch, error })
  }

  /** Reads like `LogStore.read`, but lets `copy` choose what to copy from each entry. */
  read<T>(from: number, to: number, maxBytes: number, copy: EntryCopier<T>): T[] {
    return StoredLog.readWith(this.log, from, to, { maxBytes }, copy)
  }

  /**
   * Reads and decodes Holdfast's own metadata under `key`. Returns `undefined` if the key is absent.
   * @throws {CorruptionError} If `decode` throws or returns `undefined`.
   */
  readMeta<V>(key: string, decode: (bytes: Uint8Array) => V | undefined): V | undefined {
    const bytes = this.log.getMeta(key)
    if (bytes === undefined) return undefined
    const context = { actualBytes: bytes.length }
    let value: V | undefined
    try {
      value = decode(bytes)
    } catch (cause) {
      const detail = `"${key}" of ${bytes.length} bytes cannot be decoded (${messageOf(cause)})`
      throw this.reportCorruption(context, detail, cause)
    }
    if (value !== undefined) return value
    throw this.reportCorruption(context, `"${key}" of ${bytes.length} bytes is malformed`)
  }

  /** Like {@link reportCorruption}, for an intact value that the application's codec has failed to decode. */
  reportCodecFailure(context: DecodeContext, subject: string, cause: unknown): CorruptionError {
    const detail = `the codec cannot decode ${subject}: ${messageOf(cause)}`
    return this.reportCorruption(context, detail, cause, codecAdvice)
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
  reportCorruption(
    context: DecodeContext,
    detail: string,
    cause?: unknown,
    advice?: string,
  ): CorruptionError {
    const log = this.log.name
    const error = new CorruptionError({ log, ...context }, detail, { cause }, advice)
    reportFailure(this.log.observer, { log, store: 'log', operation: 'read', error })
    return error
  }
}

/** Checks the arguments of a storage's constructor. `names` lists its options. */
export function checkAssembly(deps: { log: LogStore }, options: object, names: readonly string[]): void {
  checkObject('deps', deps, '{ log, snapshots } (use `open` to open a directory)')
  checkObject('deps.log', deps.log, 'a log store, as in { log: openLog(directory) }')
  for (const name of ['observer', 'failpoints'])
    if ((Object(options)[name] ?? Object(deps)[name]) !== undefined)
      throw new InvalidArgumentError(name, `A storage inherits "${name}". Pass it when you open the log`)
  checkFields('deps', deps, ['log', 'snapshots'])
  checkOptions(options, names)
}

/** Builds the storage for a log that has just been opened for it. If that fails, nothing is left open. */
export function buildOnLog<Storage>(log: LogStore, kind: EngineKind, build: () => Storage): Storage {
  try {
    // Refuse another kind of log before the directory of the snapshots is touched.
    assertEngineKind(log, kind)
    return build()
  } catch (error) {
    // Report before closing, so that the observer knows that the log closes after a failure.
    reportOpenFailure(log.observer, { log: log.name, store: 'log' }, error)
    log.abort()
    throw error
  }
}

/** @param home The directory of the node or group, unless the application has assembled the storage itself. */
export function stateDirectoryIn(home: Path | undefined, { name }: LogStore): string {
  if (home !== undefined) return home.join('state').absolute
  throw new InvalidArgumentError(
    'log',
    `The storage of log "${name}" has no directory, because it was not created by open() or openShared(). Choose a directory for its state yourself`,
  )
}

/** @throws {IdentityMismatchError} If `log` has recorded another kind, or has entries without one. */
function assertEngineKind(log: LogStore, kind: EngineKind): void {
  const recorded = readKind(log)
  if (recorded === kind || (recorded === undefined && log.nextIndex === 0)) return
  const owner = recorded === 'acceptor' ? 'an Acceptor' : `a ${titleOf(recorded ?? '')} node`
  const found = recorded === undefined ? 'it is a plain log that is in use' : `it belongs to ${owner}`
  const advice =
    kind === 'acceptor' && recorded === 'paxos'
      ? 'Open it with PaxosStorage'
      : 'Check the path and the protocol, and use a separate log for each engine'
  throw new IdentityMismatchError(
    `log "${log.name}" for ${kind === 'acceptor' ? 'an Acceptor' : titleOf(kind)}`,
    `${found}. ${advice}`,
  )
}

function titleOf(kind: string): string {
  return kind.charAt(0).toUpperCase() + kind.slice(1)
}
