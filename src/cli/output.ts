/** Everything that a command prints passes through here, because names and messages can hold stored bytes. */
import { once } from 'node:events'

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

export function writeJson(value: unknown): Promise<boolean> {
  return writeLines(JSON.stringify(value, undefined, 2).split('\n'))
}

/**
 * Writes lines to standard output, respecting backpressure.
 *
 * @returns `false` if the reader closed the pipe early, as `head` does.
 */
export async function writeLines(lines: Iterable<string> | AsyncIterable<string>): Promise<boolean> {
  const { stdout } = process
  for await (const line of lines) {
    if (stdout.destroyed || stdout.errored) return false
    if (!stdout.write(`${escapeControls(line)}\n`))
      // The handler in `command-line.ts` gets the error of the stream.
      await Promise.race([once(stdout, 'drain'), once(stdout, 'close')]).catch(() => undefined)
  }
  return !(stdout.destroyed || stdout.errored)
}
