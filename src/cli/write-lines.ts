import { once } from 'node:events'

/**
 * Writes lines to standard output, respecting backpressure.
 *
 * @returns `false` if the reader closed the pipe early, as `head` does.
 */
export async function writeLines(lines: Iterable<string> | AsyncIterable<string>): Promise<boolean> {
  const { stdout } = process
  for await (const line of lines) {
    if (stdout.destroyed || stdout.errored) return false
    if (!stdout.write(`${line}\n`))
      await Promise.race([once(stdout, 'drain'), once(stdout, 'close')]).catch(() => undefined)
  }
  return !(stdout.destroyed || stdout.errored)
}
