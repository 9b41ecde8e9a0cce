/** What a run of the command line tells the program that started it. */
import { HoldfastError, InvalidArgumentError, LogNotFoundError } from '../base/index.ts'
import { isDefect } from './stores/store.ts'
import { InconclusiveError, UsageError } from './usage-error.ts'

export const exitCodes = {
  fine: 0,
  /** What is stored is damaged; or, of `doctor`, the machine is not fit. */
  bad: 1,
  /** A wrong command, or a path where no store is: nothing was done. */
  usage: 2,
  /** It could not be done: no permission, no space, or another process has the store open. */
  inconclusive: 3,
  /** A defect of Holdfast itself. */
  ourBug: 70,
} as const

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes]

/** The exit code of a command that threw `error`. */
export function exitCodeOf(error: unknown): ExitCode {
  const isWrong = [UsageError, InvalidArgumentError, LogNotFoundError].some((kind) => error instanceof kind)
  if (isWrong) return exitCodes.usage
  if (isDefect(error)) return exitCodes.bad
  if (error instanceof HoldfastError || error instanceof InconclusiveError) return exitCodes.inconclusive
  return isOfSystem(error) ? exitCodes.inconclusive : exitCodes.ourBug
}

function isOfSystem(error: unknown): boolean {
  return error instanceof Error && 'syscall' in error
}
