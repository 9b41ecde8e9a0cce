/**
 * Classifies write errors by reason and by whether the write is in doubt, meaning that it may or may not have
 * reached the disk. A failed fsync is the main example: the kernel may drop the dirty pages and report
 * success for the next fsync, so it must never be retried ("fsyncgate", Rebello et al., USENIX ATC 2020).
 */

import { isNativeError } from 'node:util/types'
import {
  errnoValues,
  FailpointError,
  type FailpointRegistry,
  type FailpointReturn,
} from '../../failpoints/index.ts'
import { invalidArgument } from './arguments.ts'
import {
  CorruptionError,
  type FailureReason,
  HoldfastError,
  messageOf,
  ReadFailedError,
  WriteFailedError,
} from './errors.ts'
import { errnoOf, hasCode } from './system-errors.ts'

interface WriteFailure {
  readonly reason: FailureReason
  readonly inDoubt: boolean
}

/** LMDB error codes, from lmdb.h. */
const lmdbCodes = { readersFull: -30790, panic: -30795, mapFull: -30792 } as const
/** Those with which LMDB reports damage to its own page structure. */
const lmdbCorruptionCodes = [
  -30797, // MDB_PAGE_NOTFOUND
  -30796, // MDB_CORRUPTED
  -30794, // MDB_VERSION_MISMATCH, after `checkDataFile` has accepted the version
  -30793, // MDB_INVALID
  -30787, // MDB_CURSOR_FULL, for a tree with a cycle
  -30786, // MDB_PAGE_FULL
  -30784, // MDB_INCOMPATIBLE, for the flags of a database
  -30782, // MDB_BAD_TXN, from every call that follows one of these errors in a transaction
  -30781, // MDB_BAD_VALSIZE
  -30780, // MDB_BAD_DBI, for a database whose name is no longer found
  -30779, // MDB_PROBLEM
]

const { EIO, ENOENT, ENOMEM, ENOSPC, EFBIG, EDQUOT, EMFILE, ENFILE, EROFS, EACCES, EPERM } = errnoValues

const failures = new Map<number, WriteFailure>([
  [ENOSPC, { reason: 'no_space', inDoubt: false }],
  [EFBIG, { reason: 'no_space', inDoubt: false }],
  [EDQUOT, { reason: 'no_space', inDoubt: false }],
  [EMFILE, { reason: 'no_descriptors', inDoubt: false }],
  [ENFILE, { reason: 'no_descriptors', inDoubt: false }],
  [EROFS, { reason: 'read_only', inDoubt: false }],
  [EACCES, { reason: 'read_only', inDoubt: false }],
  [EPERM, { reason: 'read_only', inDoubt: false }],
  [EIO, { reason: 'io', inDoubt: true }],
  [ENOENT, { reason: 'missing', inDoubt: true }],
  [ENOMEM, { reason: 'map_full', inDoubt: false }],
  [lmdbCodes.readersFull, { reason: 'other', inDoubt: false }],
  [lmdbCodes.mapFull, { reason: 'map_full', inDoubt: false }],
  [lmdbCodes.panic, { reason: 'io', inDoubt: true }],
  ...lmdbCorruptionCodes.map((code) => [code, { reason: 'corrupt', inDoubt: true }] as const),
])

/** The store's files were modified externally while it was open. */
export class DiskChangedError extends Error {
  override readonly name = 'DiskChangedError'
}

/**
 * An error injected by a failpoint. With an errno, as in `return(EIO)`, it is treated as that system error.
 */
export class InjectedFailure extends Error {
  readonly code: string | undefined
  readonly site: string

  constructor(site: string, injected: FailpointReturn) {
    super(`${injected.value ?? 'failure'} injected at ${site}`)
    this.name = 'InjectedFailure'
    this.site = site
    this.code = injected.value
  }
}

/**
 * Hits a failpoint site inside an operation, and fails as a system call there would. The caller classifies the error
 * like a real one, so its errno decides whether the write is in doubt.
 *
 * @throws {InjectedFailure} If a `return` action fires.
 */
export function hitLikeSystemCall(failpoints: FailpointRegistry | undefined, site: string): void {
  const injected = failpoints?.hit(site)
  if (injected !== undefined) throw new InjectedFailure(site, injected)
}

/**
 * Like {@link hitLikeSystemCall}, for a site at which `pause` or `delay` can hold the operation. Aborting
 * `closing` releases it. Returns a promise only if the operation is held, so check the result before awaiting
 * it: a disarmed site then costs no microtask.
 */
export function holdAtSite(
  failpoints: FailpointRegistry | undefined,
  site: string,
  closing: AbortSignal | undefined,
): Promise<undefined> | undefined {
  const result = failpoints?.hitAsync(site, closing)
  if (result === undefined || 'then' in result) return result
  throw new InjectedFailure(site, result)
}

/**
 * Classifies an error thrown during a write. Returns `undefined` if it is not a storage error (for example an
 * invalid argument or a bug), in which case it must be rethrown unchanged.
 */
export function classifyWriteFailure(error: unknown): WriteFailure | undefined {
  if (error instanceof FailpointError) return { reason: 'injected', inDoubt: false }
  if (error instanceof DiskChangedError) return { reason: 'io', inDoubt: true }
  const code = errnoOf(error)
  if (error instanceof InjectedFailure && code === undefined) return { reason: 'injected', inDoubt: false }
  return code === undefined ? undefined : (failures.get(code) ?? { reason: 'other', inDoubt: true })
}

/** Returns whether the disk is full. Excludes an injected `ENOSPC`, which a fallback would hide from its test. */
export function isOutOfSpace(error: unknown): boolean {
  return classifyWriteFailure(error)?.reason === 'no_space' && !(error instanceof InjectedFailure)
}

/** Returns whether a file could not be opened for lack of a descriptor. Unlike a failed flush, that can be retried. */
export function isOutOfDescriptors(error: unknown): boolean {
  return classifyWriteFailure(error)?.reason === 'no_descriptors'
}

/** The errors of a failing or full disk, which an application's state machine may pass on unwrapped. */
const diskErrorCodes = ['EIO', 'ENOSPC', 'EDQUOT', 'EFBIG', 'EROFS']
/** A limit, because a chain of causes can have a cycle. */
const maxCauses = 16

/** Returns `error` and its causes, outermost first. */
export function causesOf(error: unknown): Error[] {
  const chain: Error[] = []
  for (let link = error; isNativeError(link) && chain.length < maxCauses; link = link.cause) chain.push(link)
  return chain
}

/**
 * Returns the failed read or write that caused `error`, if there is one. Reopening the store cures such an
 * error once the disk works. Corruption is not such a failure.
 */
export function findStorageFailure(error: unknown): Error | undefined {
  for (const current of causesOf(error)) {
    if (current instanceof CorruptionError) return undefined
    if (current instanceof WriteFailedError || current instanceof ReadFailedError) return current
    if (hasCode(current, ...diskErrorCodes)) return current
  }
  return undefined
}

/**
 * Runs one step of opening a store. No write can be in doubt at that stage, so system errors are rethrown as
 * a recoverable `WriteFailedError` for the operation "open".
 */
export function withOpenErrors<T>(log: string, body: () => T): T {
  try {
    return body()
  } catch (cause) {
    throw toRecoverableError({ log, operation: 'open' }, cause)
  }
}

/**
 * Hits a failpoint site that precedes a write. The injected error is never in doubt, regardless of its errno,
 * because the write has not started.
 *
 * @throws {WriteFailedError} If the site injects a failure.
 */
export function hitNeverInDoubt(
  failpoints: FailpointRegistry | undefined,
  site: string,
  context: { readonly log: string; readonly operation: string },
): void {
  try {
    hitLikeSystemCall(failpoints, site)
  } catch (cause) {
    throw toRecoverableError(context, cause)
  }
}

/**
 * Wraps a storage error in a `WriteFailedError` with `inDoubt: false`, and returns other errors unchanged.
 * A path that is too long is an invalid argument instead. Use it only if the failed operation is known to have had no effect.
 */
export function toRecoverableError(
  context: { readonly log: string; readonly operation: string },
  cause: unknown,
): unknown {
  const { path } = Object(cause) as NodeJS.ErrnoException
  if (path && hasCode(cause, 'ENAMETOOLONG')) return invalidArgument('directory', 'a shorter path', path)
  const failure = cause instanceof HoldfastError ? undefined : classifyWriteFailure(cause)
  return failure ? new WriteFailedError({ ...context, cause, reason: failure.reason, inDoubt: false }) : cause
}

/** Returns the error of a write that may or may not have reached the disk. */
export function toInDoubtError(
  context: { readonly log: string; readonly operation: string },
  cause: unknown,
): WriteFailedError {
  const reason = classifyWriteFailure(cause)?.reason ?? 'other'
  return new WriteFailedError({ ...context, cause, reason, inDoubt: true })
}

/** Wraps a storage error in a `ReadFailedError` or a `CorruptionError`, and returns other errors unchanged. */
export function toReadError(log: string, cause: unknown): unknown {
  const failure = cause instanceof HoldfastError ? undefined : classifyWriteFailure(cause)
  if (failure?.reason === 'corrupt') return new CorruptionError({ log }, messageOf(cause), { cause })
  return failure ? new ReadFailedError({ log, cause, reason: failure.reason }) : cause
}
