/** Validates the entries, log IDs and hard states passed to Raft storage. */
import {
  checkFields,
  checkIndex,
  checkObject,
  formatValue,
  HardStateRegressionError,
  InvalidArgumentError,
  type LogId,
} from '../../base/index.ts'
import { entryKinds, type RaftEntry } from './entry.ts'
import type { HardState, HardStateInput, ServerId, Vote } from './records.ts'

const maxServerIdBytes = 255
const entryFields: readonly (keyof RaftEntry)[] = ['index', 'term', 'kind', 'tag', 'data']
const hardStateFields: readonly (keyof HardState)[] = ['currentTerm', 'votedFor', 'commit']

/** @throws {InvalidArgumentError} If `index` is not a safe integer >= 1. */
export function checkRaftIndex(argument: string, index: unknown): asserts index is number {
  checkIndex(argument, index)
  if (index > 0) return
  throw new InvalidArgumentError(argument, `Invalid ${argument} 0: Raft log indexes start at 1`)
}

function checkTerm(argument: string, term: unknown): asserts term is number {
  if (Number.isSafeInteger(term) && (term as number) >= 0) return
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument} ${formatValue(term)}: expected an integer from 0 to ${Number.MAX_SAFE_INTEGER}`,
  )
}

export function checkLogId(argument: string, id: unknown): asserts id is LogId {
  checkObject(argument, id, '{ index, term }')
  const { index, term } = id as Partial<LogId>
  checkIndex(`${argument}.index`, index)
  checkTerm(`${argument}.term`, term)
  if (index > 0 || term === 0) return
  throw new InvalidArgumentError(
    `${argument}.term`,
    `Invalid term ${term} at index 0: expected term 0, because index 0 precedes the first entry`,
  )
}

/**
 * Validates a batch in isolation, without comparing it with the log.
 *
 * @throws {InvalidArgumentError} If an entry is malformed, indexes are not consecutive, or terms decrease.
 */
export function checkEntries(entries: readonly RaftEntry<unknown>[]): void {
  if (!Array.isArray(entries)) {
    throw new InvalidArgumentError('entries', `Invalid entries ${formatValue(entries)}: expected an array`)
  }
  let previous: LogId | undefined
  // Avoid forEach, which skips holes in sparse arrays.
  for (let position = 0; position < entries.length; position++) {
    const entry = entries[position] as RaftEntry<unknown>
    // Try the fast path first, because building argument names costs more than the check itself.
    if (!passesFastCheck(entry, previous)) checkEntry(`entries[${position}]`, entry, previous)
    previous = entry
  }
}

/** Recognizes the common case: a valid, untagged command that is the successor of `previous`. Others need the full check. */
function passesFastCheck(entry: RaftEntry<unknown> | null | undefined, previous: LogId | undefined): boolean {
  if (typeof entry !== 'object' || entry === null) return false
  const { index, term, kind, tag } = entry
  return (
    Number.isSafeInteger(index) &&
    Number.isSafeInteger(term) &&
    index > (previous?.index ?? 0) &&
    term >= (previous?.term ?? 0) &&
    (previous === undefined || index === previous.index + 1) &&
    tag === undefined &&
    kind === 'command' &&
    hasOnlyCommonFields(entry)
  )
}

/** The names are spelled out, because a search in {@link entryFields} would take most of the time of the check. */
function hasOnlyCommonFields(entry: object): boolean {
  for (const name in entry)
    if (name !== 'index' && name !== 'term' && name !== 'kind' && name !== 'data') return false
  return true
}

function checkEntry(name: string, entry: RaftEntry<unknown> | undefined, previous: LogId | undefined): void {
  checkFields(name, entry, entryFields)
  checkRaftIndex(`${name}.index`, entry.index)
  checkTerm(`${name}.term`, entry.term)
  checkTag(`${name}.tag`, entry.tag)
  if (!entryKinds.includes(entry.kind)) {
    throw new InvalidArgumentError(
      `${name}.kind`,
      `Invalid entry kind ${formatValue(entry.kind)}: expected one of ${entryKinds.join(', ')}`,
    )
  }
  if (previous === undefined) return
  if (entry.index !== previous.index + 1) {
    throw new InvalidArgumentError(
      `${name}.index`,
      `Cannot append index ${entry.index} after index ${previous.index}: indexes in a batch must be consecutive`,
    )
  }
  checkTermOrder(`${name}.term`, previous, entry)
}

function checkTag(argument: string, tag: number | undefined): void {
  if (tag === undefined || (Number.isInteger(tag) && tag >= 0 && tag <= 255)) return
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument} ${formatValue(tag)}: expected an integer from 0 to 255`,
  )
}

/** @throws {InvalidArgumentError} If `next` has a lower term than `previous`. */
export function checkTermOrder(argument: string, previous: LogId, next: LogId): void {
  if (next.term >= previous.term) return
  throw new InvalidArgumentError(
    argument,
    `Cannot store term ${next.term} at index ${next.index} after term ${previous.term} at index ${previous.index}: ` +
      'terms must not decrease',
  )
}

export function checkHardState(state: unknown): asserts state is HardStateInput {
  checkFields('hardState', state, hardStateFields)
  const { currentTerm, votedFor, commit } = state as Partial<HardStateInput>
  checkTerm('hardState.currentTerm', currentTerm)
  if (votedFor !== undefined && votedFor !== null) checkServerId('hardState.votedFor', votedFor)
  if (commit !== undefined) checkIndex('hardState.commit', commit)
}

function checkServerId(argument: string, id: unknown): asserts id is ServerId {
  if (Number.isSafeInteger(id) && (id as number) >= 0) return
  if (
    typeof id === 'string' &&
    id.length > 0 &&
    Buffer.byteLength(id) <= maxServerIdBytes &&
    id.isWellFormed()
  )
    return
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument} ${formatValue(id)}: expected an integer from 0 to ${Number.MAX_SAFE_INTEGER}, ` +
      `or a well-formed string of 1 to ${maxServerIdBytes} UTF-8 bytes`,
  )
}

/** @throws {HardStateRegressionError} If `next` lowers the term, or changes a vote cast in the same term. */
export function checkNoRegression(log: string, stored: Vote, next: Vote): void {
  if (next.currentTerm > stored.currentTerm) return
  const isSameTerm = next.currentTerm === stored.currentTerm
  if (isSameTerm && (stored.votedFor === undefined || stored.votedFor === next.votedFor)) return
  throw new HardStateRegressionError(
    log,
    { currentTerm: stored.currentTerm, votedFor: stored.votedFor },
    { currentTerm: next.currentTerm, votedFor: next.votedFor },
  )
}
