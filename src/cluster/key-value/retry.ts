/** What the calls that outlast an outage, `watch` and `withLock`, need in order to try again. */
import { CorruptionError, PoisonedError } from '../../base/index.ts'
import {
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  OverloadedError,
  ResultLostError,
} from '../../state/replica/index.ts'
import { MemberFailedError, StateDivergedError } from '../context/errors.ts'
import { abortable } from '../context/waits.ts'

export const retryMs = 100

/** The member reopens or repairs its store after the last three. If it cannot, the next call says so. */
const transientErrors = [
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  OverloadedError,
  ResultLostError,
  MemberFailedError,
  CorruptionError,
  PoisonedError,
]

export function isTransient(error: unknown): boolean {
  if (error instanceof MemberFailedError && error.cause instanceof StateDivergedError) return false
  return transientErrors.some((type) => error instanceof type)
}

/** Resolves after `ms`, or rejects with the signal's reason. */
export async function sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
  let timer: NodeJS.Timeout | undefined
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, ms)
  })
  await abortable(elapsed, signal).finally(() => clearTimeout(timer))
}

/** Settles like `promise`, resolves with `undefined` after `ms`, or rejects with the signal's reason. */
export async function within<T>(
  ms: number,
  promise: Promise<T>,
  signal?: AbortSignal,
): Promise<T | undefined> {
  const ended = new AbortController()
  const elapsed = sleep(Math.max(0, ms), ended.signal).then(() => undefined)
  return await abortable(Promise.race([promise, elapsed]), signal).finally(() => ended.abort())
}
