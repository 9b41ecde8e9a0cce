/** Exit codes of the `holdfast` command. */
import { FailpointUsageError } from '../../failpoints/index.ts'
import {
  HoldfastError,
  IdentityMismatchError,
  InvalidArgumentError,
  LogNotFoundError,
} from '../base/index.ts'
import { CliUsageError, InconclusiveError } from './errors.ts'
import { isIntegrityError } from './stores/store.ts'

/** The exit codes of every command. */
export const exitCodes = {
  /** The command did all that was asked. */
  success: 0,
  /** Stored data is corrupt or inconsistent, or another check has failed. */
  checkFailed: 1,
  /** The command line is invalid, or the path contains no store. Nothing was changed. */
  usage: 2,
  /** The command could not complete, for example because of permissions, a full disk or a locked store. */
  inconclusive: 3,
  /** A bug in the program (`EX_SOFTWARE` in sysexits.h). */
  internalError: 70,
} as const

/** One of the {@link exitCodes}. */
export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes]

/** Returns the exit code for a command that threw `error`. */
export function exitCodeForError(error: unknown): ExitCode {
  const isUsageError = [
    CliUsageError,
    FailpointUsageError,
    IdentityMismatchError,
    InvalidArgumentError,
    LogNotFoundError,
  ].some((kind) => error instanceof kind)
  if (isUsageError) return exitCodes.usage
  if (isIntegrityError(error)) return exitCodes.checkFailed
  if (error instanceof HoldfastError || error instanceof InconclusiveError) return exitCodes.inconclusive
  return isSystemError(error) ? exitCodes.inconclusive : exitCodes.internalError
}

function isSystemError(error: unknown): boolean {
  return error instanceof Error && 'syscall' in error
}
