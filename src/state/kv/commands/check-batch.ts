/**
 * Validates a batch before any of it is applied. Client mistakes such as an oversized key are not rejected
 * here: the command is already committed, so it produces a result code instead.
 */
import { checkIndex, checkObject, InvalidArgumentError, invalidArgument } from '../../../base/index.ts'
import { minRevisionJump } from '../../index.ts'
import { type Command, type CommandFields, copyCommand } from './command.ts'
import { positionFields, type StatePosition } from './values.ts'

/** With the overhead of its records, such a batch still fits into one commit of a journal. */
const maxBatchBytes = 1000 * 2 ** 20
const commandOverheadBytes = 64

/** A command and its position. */
export interface BatchCommand extends StatePosition {
  readonly command: Command
}

/** Checks the types in a batch, and returns a copy that shares nothing with it. */
export function copyBatch(
  commands: readonly BatchCommand[],
  through: StatePosition,
): [BatchCommand[], StatePosition] {
  checkCommandList(commands, ({ command }) => command)
  const end = copyPosition('through', through)
  const copies = Array.from(commands, (next) => {
    const { index, term, time, revision } = copyPosition('commands', next)
    return { index, term, time, revision, command: copyCommand(next.command) }
  })
  return [copies, end]
}

/** Checks that revisions continue from `applied`, and that indexes and terms are in order. */
export function checkBatch(
  commands: readonly BatchCommand[],
  through: StatePosition,
  applied: StatePosition,
): void {
  let previous = { ...applied, index: applied.index + 1 }
  for (const next of commands) {
    checkFollows('commands', previous, next, previous.revision + 1)
    previous = next
  }
  checkFollows('through', previous, through, previous.revision)
}

/**
 * Refuses a list that is too large for one commit, before any of it is copied.
 * @param commandIn Returns the command of an item. Neither has been validated yet.
 */
export function checkCommandList<Item>(
  commands: readonly Item[],
  commandIn: (item: Item) => CommandFields | undefined,
): void {
  if (!Array.isArray(commands)) throw invalidArgument('commands', 'an array', commands)
  let bytes = 0
  for (const item of commands) {
    const command = item && commandIn(item)
    if (!command) throw invalidArgument('commands', 'a command in each item', command)
    bytes += commandOverheadBytes + bytesIn(command.key) + bytesIn(command.value) + bytesIn(command.expected)
    if (bytes > maxBatchBytes)
      throw new InvalidArgumentError(
        'commands',
        `Cannot apply more than ${maxBatchBytes} bytes in one batch. Nothing was applied. Split the batch`,
      )
  }
}

const bytesIn = (field: unknown): number => (ArrayBuffer.isView(field) ? field.byteLength : 0)

export function copyPosition(argument: string, position: StatePosition): StatePosition {
  checkObject(argument, position, '{ index, term, time, revision }')
  for (const field of positionFields) checkIndex(field, position[field])
  const { index, term, time, revision } = position
  return { index, term, time, revision }
}

function checkFollows(
  argument: string,
  previous: StatePosition,
  { index, term, revision }: StatePosition,
  expected: number,
): void {
  if (index < previous.index) throw outOfOrder(argument, index, `expected index ${previous.index} or later`)
  if (term < previous.term)
    throw outOfOrder(argument, index, `it has term ${term}, expected ${previous.term} or later`)
  // A restore from backup skips revisions. A smaller gap means that commands are missing.
  if (revision !== expected && revision < expected + minRevisionJump)
    throw outOfOrder(argument, index, `it has revision ${revision}, expected ${expected}`)
}

function outOfOrder(argument: string, index: number, detail: string): InvalidArgumentError {
  const message = `Cannot apply entry ${index}: ${detail}. Nothing was applied. Resume from applied()`
  return new InvalidArgumentError(argument, message)
}
