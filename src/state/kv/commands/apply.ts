/**
 * Command semantics. The outcome must be a deterministic function of the state and the command, so it cannot
 * depend on the wall clock, randomness, local options or batch boundaries.
 */
import { compareBytes } from '../../../base/codec/index.ts'
import type { Command, CommandFields } from './command.ts'
import type { ResultCode } from './effects.ts'
import { type Effect, noEffect } from './effects.ts'
import { maxClockMs, maxKeyBytes, maxTtlMs, maxValueBytes } from './limits.ts'
import { isVisible, type Row } from './values.ts'

/** The part of the state that `decide` reads. */
export interface ApplyState {
  readonly time: number
  /** Returns the stored row for `key`, even if it has expired. */
  row(key: Uint8Array): Row | undefined
  /** Returns whether the visible keys and values stay within the quota if they grow by `bytes`. */
  hasRoomFor(bytes: number): boolean
}

export interface Decision {
  readonly code: ResultCode
  readonly effect: Effect
  readonly expireAt?: number | undefined
}

/** Computes the outcome of `command` without modifying `state`. Keys and values are not copied. */
export function decide(state: ApplyState, command: Command, revision: number): Decision {
  if (command.kind === 'noop') return noChange('OK')
  if (command.kind === 'malformed') return noChange('MALFORMED')
  if (command.kind === 'quota') return { code: 'OK', effect: command }
  const violation = findLimitViolation(command)
  if (violation !== undefined) return noChange(violation)
  const { key } = command
  const { expected, ttlMs }: CommandFields = command
  const previous = visibleRow(state, key)
  if (!isExpected(expected, previous)) return noChange('CAS_MISMATCH')
  if (command.kind === 'delete') return { code: 'OK', effect: previous ? { kind: 'delete', key } : noEffect }
  if (command.kind === 'touch') return touch(previous, expiry(state, command.ttlMs))
  const growth = command.value.length + (previous ? -previous.value.length : key.length)
  if (growth > 0 && !state.hasRoomFor(growth)) return noChange('QUOTA_EXCEEDED')
  const expireAt = ttlMs === undefined ? undefined : expiry(state, ttlMs)
  const createRevision = previous?.createRevision ?? revision
  const row = { key, value: command.value, createRevision, modRevision: revision, expireAt }
  return { code: 'OK', effect: { kind: 'put', row }, expireAt }
}

/** Returns the result code of a command whose key, value or TTL is out of range, checked in that order. */
export function findLimitViolation(
  command: Command,
): 'KEY_EMPTY' | 'KEY_TOO_LONG' | 'VALUE_TOO_LARGE' | 'TTL_INVALID' | undefined {
  const { key, value, ttlMs }: CommandFields = command
  if (key?.length === 0) return 'KEY_EMPTY'
  if (key && key.length > maxKeyBytes) return 'KEY_TOO_LONG'
  if (value && value.length > maxValueBytes) return 'VALUE_TOO_LARGE'
  const isValidTtl = ttlMs === undefined || (Number.isInteger(ttlMs) && ttlMs >= 1 && ttlMs <= maxTtlMs)
  return isValidTtl ? undefined : 'TTL_INVALID'
}

function visibleRow(state: ApplyState, key: Uint8Array): Row | undefined {
  const row = state.row(key)
  return row !== undefined && isVisible(row, state.time) ? row : undefined
}

function touch(row: Row | undefined, expireAt: number): Decision {
  if (row === undefined) return noChange('NOT_FOUND')
  const effect: Effect = expireAt === row.expireAt ? noEffect : { kind: 'touch', key: row.key, expireAt }
  return { code: 'OK', effect, expireAt }
}

function noChange(code: ResultCode): Decision {
  return { code, effect: noEffect }
}

function isExpected(expected: CommandFields['expected'], row: Row | undefined): boolean {
  if (expected === undefined) return true
  if (expected === null) return row === undefined
  return row !== undefined && compareBytes(expected, row.value) === 0
}

function expiry({ time }: ApplyState, ttlMs: number): number {
  return Math.min(time + ttlMs, maxClockMs)
}
