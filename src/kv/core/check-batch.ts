/**
 * Validates a batch before any of it is applied. Client mistakes such as an oversized key are not rejected
 * here: the entry is already committed, so it produces a result code instead.
 */
import { checkIndex, checkObject, formatValue, InvalidArgumentError } from '../../base/index.ts'
import type { LogId } from '../../raft/index.ts'
import { BatchRejectedError, DivergenceError, UndecodableEntryError } from '../errors.ts'
import type { DecodedEntry } from './apply.ts'
import { type Command, checkCommand, type TimedCommand } from './command.ts'

/** A committed entry to apply. The store neither modifies its bytes nor retains them after the call. */
export interface ApplyEntry extends LogId {
  /**
   * Timestamp assigned by the proposer, in milliseconds. Defaults to the timestamp in the encoded command. If
   * neither is present, the replicated clock does not advance.
   */
  readonly time?: number | undefined
  /** A command, or bytes to decode with the store's codec. */
  readonly command: Command | Uint8Array
}

export interface BatchLimits {
  /** Maximum number of entries per batch. Default: 4,096. */
  readonly maxEntries: number
  /** Maximum total size of keys, values and encoded commands. A single entry is exempt. Default: 16 MiB. */
  readonly maxBytes: number
}

export const defaultBatchLimits: BatchLimits = { maxEntries: 4096, maxBytes: 16 * 1024 * 1024 }

interface CheckedBatch {
  /** Number of leading entries that were already applied. */
  readonly alreadyApplied: number
  readonly newEntries: readonly DecodedEntry[]
}

interface BatchRules {
  readonly limits: BatchLimits
  readonly decode: (bytes: Uint8Array) => TimedCommand
}

/**
 * Validates a batch and decodes the entries after `applied`.
 *
 * @throws {InvalidArgumentError} If an entry has the wrong type.
 * @throws {BatchRejectedError} If the batch is too large or is not a valid continuation of `applied`.
 * @throws {DivergenceError} If the term at the applied index differs. The replica must stop.
 * @throws {UndecodableEntryError} If a command cannot be decoded. The replica must stop.
 */
export function checkBatch(entries: readonly ApplyEntry[], applied: LogId, rules: BatchRules): CheckedBatch {
  if (!Array.isArray(entries)) {
    throw new InvalidArgumentError('entries', `Invalid entries ${formatValue(entries)}: expected an array`)
  }
  // Use for...of, because forEach skips the holes of a sparse array.
  for (const entry of entries) checkEntry(entry)
  checkSize(entries, rules.limits)
  checkOrder(entries)
  const alreadyApplied = entries.filter(({ index }) => index <= applied.index).length
  const lastDuplicate = entries[alreadyApplied - 1]
  if (lastDuplicate !== undefined) checkSameTerm(lastDuplicate, applied)
  const first = entries[alreadyApplied]
  if (first !== undefined) checkContinues(first, applied)
  return { alreadyApplied, newEntries: entries.slice(alreadyApplied).map((entry) => decode(entry, rules)) }
}

function checkEntry(entry: ApplyEntry): void {
  checkObject('entries', entry, 'entries with index, term and command')
  checkIndex('index', entry.index)
  checkIndex('term', entry.term)
  if (entry.index === 0) {
    throw new InvalidArgumentError('index', 'Invalid entry index 0: log indexes start at 1')
  }
  if (entry.time !== undefined) checkIndex('time', entry.time)
  const { command } = entry as { readonly command: unknown }
  if (command === undefined || command === null) {
    throw new BatchRejectedError('missingPayload', entry.index, 'the command is missing')
  }
  if (!(command instanceof Uint8Array)) checkCommand(command)
}

function checkSize(entries: readonly ApplyEntry[], { maxEntries, maxBytes }: BatchLimits): void {
  const [first] = entries
  if (first === undefined || entries.length === 1) return
  if (entries.length > maxEntries) {
    const detail = `the batch has ${entries.length} entries, expected at most ${maxEntries}`
    throw new BatchRejectedError('tooLarge', first.index, detail)
  }
  const bytes = entries.reduce((sum, { command }) => sum + commandBytes(command), 0)
  if (bytes <= maxBytes) return
  throw new BatchRejectedError(
    'tooLarge',
    first.index,
    `the batch has ${bytes} bytes, expected at most ${maxBytes}`,
  )
}

function commandBytes(command: Command | Uint8Array): number {
  if (command instanceof Uint8Array) return command.length
  switch (command.kind) {
    case 'noop':
      return 0
    case 'put':
      return command.key.length + command.value.length
    case 'cas':
      return command.key.length + command.value.length + (command.expected?.length ?? 0)
    case 'delete':
    case 'touch':
      return command.key.length
    case 'config':
      return command.membership.length
    default:
      return command satisfies never
  }
}

function checkOrder(entries: readonly ApplyEntry[]): void {
  entries.forEach(({ index, term }, position) => {
    const previous = entries[position - 1]
    if (previous === undefined || (index === previous.index + 1 && term >= previous.term)) return
    if (index <= previous.index)
      throw new BatchRejectedError('unordered', index, `out of order, expected index ${previous.index + 1}`)
    if (index > previous.index + 1) throw gapError(index, previous.index)
    throw termRegressionError(index, term, previous.term)
  })
}

function checkSameTerm(lastDuplicate: LogId, applied: LogId): void {
  if (lastDuplicate.index !== applied.index || lastDuplicate.term === applied.term) return
  const { index } = applied
  throw new DivergenceError({ kind: 'term', index, local: applied.term, received: lastDuplicate.term })
}

function checkContinues({ index, term }: LogId, applied: LogId): void {
  if (index !== applied.index + 1) throw gapError(index, applied.index)
  if (term < applied.term) throw termRegressionError(index, term, applied.term)
}

function gapError(index: number, previous: number): BatchRejectedError {
  return new BatchRejectedError('gap', index, `gap after index ${previous}, expected index ${previous + 1}`)
}

function termRegressionError(index: number, term: number, previous: number): BatchRejectedError {
  return new BatchRejectedError(
    'termRegression',
    index,
    `term ${term} is lower than the previous term ${previous}`,
  )
}

function decode({ index, term, time, command }: ApplyEntry, rules: BatchRules): DecodedEntry {
  if (!(command instanceof Uint8Array)) return { index, term, time, command }
  try {
    const decoded = rules.decode(command)
    checkCommand(decoded.command)
    if (decoded.time !== undefined) checkIndex('time', decoded.time)
    return { index, term, time: time ?? decoded.time, command: decoded.command }
  } catch (cause) {
    const { kind, detail } =
      cause instanceof UndecodableEntryError
        ? cause
        : ({ kind: 'undecodable', detail: 'the codec did not return a valid command' } as const)
    throw new UndecodableEntryError(kind, index, detail, { cause })
  }
}
