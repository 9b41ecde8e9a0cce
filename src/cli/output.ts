/** Everything that a command prints passes through here, because names and messages can hold stored bytes. */
import { hasCode } from '../base/index.ts'

/** The characters that control a terminal, end a line, or reorder or hide text. */
const unsafe = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu

/** Uses the escapes of JSON, so a line of JSON keeps its value. */
export function escapeControls(line: string): string {
  const escapeUnit = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return line.replace(unsafe, (character) => character.split('').map(escapeUnit).join(''))
}

let programName = 'holdfast'

/** Sets the name that starts each line on standard error. */
export function setProgramName(name: string): void {
  programName = name
}

/** Writes one line to standard error. */
export function writeError(message: string): void {
  process.stderr.write(`${programName}: ${escapeControls(message)}\n`)
}

export function writeJson(value: unknown): Promise<void> {
  return writeLines(JSON.stringify(value, undefined, 2).split('\n'))
}

/** Lines are collected up to this many characters, because each write is a system call. */
const chunkLength = 64 * 1024

/**
 * Writes lines to standard output. Stops if the reader closes the pipe early, as `head` does.
 * @throws The system's error, if the output fails otherwise.
 */
export function writeLines(lines: Iterable<string>): Promise<void> {
  return writeAsLines(lines, (line) => line)
}

/** Like {@link writeLines}, with a line for each item. */
export async function writeAsLines<Item>(
  items: Iterable<Item> | AsyncIterable<Item>,
  toLine: (item: Item) => string,
): Promise<void> {
  let chunk = ''
  /** Resolves with whether the reader is still there. */
  const writeChunk = (): Promise<boolean> =>
    new Promise((resolve, reject) => {
      process.stdout.write(chunk, (error) =>
        error && !hasCode(error, 'EPIPE') ? reject(error) : resolve(!error),
      )
      chunk = ''
    })
  try {
    for await (const item of items) {
      chunk += `${escapeControls(toLine(item))}\n`
      if (chunk.length >= chunkLength && !(await writeChunk())) return
    }
  } finally {
    // The lines before an error belong in the output too.
    if (chunk !== '') await writeChunk()
  }
}
