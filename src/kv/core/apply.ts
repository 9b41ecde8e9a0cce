/**
 * Command semantics. The outcome must be a deterministic function of the state and the entry, so it cannot
 * depend on the wall clock, randomness, map iteration order or batch boundaries.
 */

import type { LogId } from '../../raft/index.ts'
import type { Command } from './command.ts'
import type { AppliedEntry, Effect } from './effects.ts'
import { maxClockMs, maxKeyBytes, maxMembershipBytes, maxTtlMs, maxValueBytes } from './limits.ts'
import type { ResultCode } from './result-codes.ts'
import { isVisible, type Row, type StateFormat } from './values.ts'

/** The part of the state that `apply` reads. */
export interface ApplyState {
  readonly clock: number
  /** Returns the stored row for `key`, even if it has expired. */
  row(key: Uint8Array): Row | undefined
}

/** A log entry with its decoded command. */
export interface DecodedEntry extends LogId {
  readonly time: number | undefined
  readonly command: Command
}

/** The effects of an entry, plus the details needed to build its `ApplyResult`. */
export interface Outcome {
  readonly entry: AppliedEntry
  /** Whether the command changed a key or set the membership. */
  readonly isChanged: boolean
  /** Live row for the command's key before the command ran. */
  readonly previous: Row | undefined
  readonly expireAt: number | undefined
}

interface Decision {
  readonly code: ResultCode
  readonly effects: readonly Effect[]
  readonly isChanged: boolean
  readonly previous: Row | undefined
  readonly expireAt?: number | undefined
}

/** Computes the outcome of `entry` without modifying `state`. Keys and values are not copied. */
export function apply(state: ApplyState, entry: DecodedEntry, format: StateFormat): Outcome {
  const { index, term, time, command } = entry
  const clock = Math.max(state.clock, time ?? 0)
  const decision = decide({ state, clock, index, format }, command)
  const { code, effects, isChanged, previous, expireAt } = decision
  return { entry: { index, term, clock, code, effects }, isChanged, previous, expireAt }
}

interface DecisionContext {
  readonly state: ApplyState
  readonly clock: number
  readonly index: number
  readonly format: StateFormat
}

/** Returns the row for `key`, treating an expired key as missing. */
function visibleRow({ state, clock }: DecisionContext, key: Uint8Array): Row | undefined {
  const row = state.row(key)
  return row !== undefined && isVisible(row, clock) ? row : undefined
}

function decide(context: DecisionContext, command: Command): Decision {
  const errorCode = validateCommand(context.format, command)
  if (errorCode !== undefined) return noChange(errorCode)
  switch (command.kind) {
    case 'noop':
      return noChange('OK')
    case 'put':
      return put(context, command, visibleRow(context, command.key))
    case 'delete':
      return remove(visibleRow(context, command.key))
    case 'cas': {
      const previous = visibleRow(context, command.key)
      return isExpected(command.expected, previous)
        ? put(context, command, previous)
        : noChange('CAS_MISMATCH', previous)
    }
    case 'touch':
      return touch(context, command.ttlMs, visibleRow(context, command.key))
    case 'config':
      return {
        code: 'OK',
        effects: [{ kind: 'membership', bytes: new Uint8Array(command.membership) }],
        isChanged: true,
        previous: undefined,
      }
    default:
      return command satisfies never
  }
}

/**
 * Returns the result code for a command that is invalid in any state. The order of the checks is part of the
 * format, because the first failing check determines the code.
 */
function validateCommand(format: StateFormat, command: Command): ResultCode | undefined {
  if (command.kind === 'noop') return undefined
  if (command.kind === 'config') {
    return command.membership.length > maxMembershipBytes ? 'VALUE_TOO_LARGE' : undefined
  }
  if (command.key.length === 0) return 'KEY_EMPTY'
  if (command.key.length > maxKeyBytes) return 'KEY_TOO_LONG'
  if ('value' in command && command.value.length > maxValueBytes) return 'VALUE_TOO_LARGE'
  if (!('ttlMs' in command) || command.ttlMs === undefined) return undefined
  if (!format.isTtlEnabled) return 'TTL_DISABLED'
  const isValidTtl = Number.isInteger(command.ttlMs) && command.ttlMs >= 1 && command.ttlMs <= maxTtlMs
  return isValidTtl ? undefined : 'TTL_INVALID'
}

function put(
  { clock, index }: DecisionContext,
  { key, value, ttlMs }: Extract<Command, { kind: 'put' | 'cas' }>,
  previous: Row | undefined,
): Decision {
  const expireAt = ttlMs === undefined ? undefined : expiry(clock, ttlMs)
  const row = {
    key,
    value,
    createIndex: previous?.createIndex ?? index,
    modIndex: index,
    expireAt,
  }
  return { code: 'OK', effects: [{ kind: 'put', row }], isChanged: true, previous, expireAt }
}

function remove(previous: Row | undefined): Decision {
  if (previous === undefined) return noChange('OK')
  return { code: 'OK', effects: [{ kind: 'delete', key: previous.key }], isChanged: true, previous }
}

function touch({ clock }: DecisionContext, ttlMs: number, previous: Row | undefined): Decision {
  if (previous === undefined) return noChange('NOT_FOUND')
  const expireAt = expiry(clock, ttlMs)
  const effects: Effect[] = [{ kind: 'touch', key: previous.key, expireAt }]
  return { code: 'OK', effects, isChanged: expireAt !== previous.expireAt, previous, expireAt }
}

function noChange(code: ResultCode, previous?: Row): Decision {
  return { code, effects: [], isChanged: false, previous }
}

function isExpected(expected: Uint8Array | null, row: Row | undefined): boolean {
  if (expected === null) return row === undefined
  return row !== undefined && Buffer.compare(expected, row.value) === 0
}

function expiry(clock: number, ttlMs: number): number {
  return Math.min(clock + ttlMs, maxClockMs)
}
