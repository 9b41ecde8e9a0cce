/**
 * Reduces the message of an error to what identifies its bug. The result becomes part of a finding's ID, so
 * it must not depend on the data, the run, the machine or the version of a toolchain.
 */
import { homedir, tmpdir } from 'node:os'
import { maxHeadlineLength } from '../core/processes.ts'
import { maskNumbers } from '../trace/file-roles.ts'

/** The cut comes last, so that its place does not depend on the length of a path. */
const maxLength = 200

export function generalizeMessage(text: string): string {
  const [line = ''] = withPlainPanic(text.slice(0, 2 * maxHeadlineLength)).split('\n', 1)
  const general = withShortPaths(line)
    // Quoted text is dropped as data, but this property is all that tells one such TypeError from another.
    .replace(/\((reading|setting) '(\w+)'\)/, '($1 $2)')
    .replaceAll(/Error: Before replying to \w+, /g, 'Error: ')
    .replaceAll(/ Error:|(?<!\w)b?["'].*|\p{Cc}/gsu, '')
    // Only some versions of Go and of Node.js add these.
    .replace(/ \[recovered.*| \(line \d+ column \d+\)/, '')
    // A timestamp ends with the time zone of the machine.
    .replaceAll(/\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-][\d:]+)?|0x[\da-f]+/g, '#')
  return maskNumbers(general)
    .replaceAll(/\[#(,? #)+\]?/g, '[#]')
    .slice(0, maxLength)
    .trim()
}

/**
 * Turns each form of a Rust panic into `panicked at chunk.rs:87:28: message`:
 *
 *     thread 'main' panicked at 'message', src/chunk.rs:87:28         before Rust 1.73
 *     thread 'main' panicked at src/chunk.rs:87:28:\nmessage
 *     thread 'main' (41) panicked at src/chunk.rs:87:28:\nmessage     with the ID of the thread
 */
const withPlainPanic = (text: string): string =>
  text
    .replace(/thread '[^']*' (\(\d+\) )?(?=panicked)/, '')
    .replace(/panicked at '(.*)', (.*\.rs:\d+:\d+).*/, 'panicked at $2: $1')
    // If the message has several lines, the place follows the last of them, which is cut off.
    .replace("panicked at '", 'panicked at ')
    .replace(/panicked at (?:.*?[\\/])??([^\\/]+\.rs:\d+:\d+:)\s/, 'panicked at $1 ')

/** A path in a directory of `createRunDirectory`, with whatever precedes it in its word, such as a quote. */
const scratchPath = /(?<!\S)\S*[\\/]holdfast-[\da-f]{10}\w{6}[\\/]*(\S*)/g
/** The directories of an absolute path. */
const absoluteDirectories = /(?<=^|[\s=:,<{(['"`])(?:file:\/*)?(?:[A-Za-z]:)?[\\/]+(?:[^\s\\/'"]+[\\/]+)+/g
/** The directories of a place in the source, which a compiler may record as a relative path. */
const sourceDirectories = /(?<=^|[\s=([])(?:[^\s\\/'"=([]*[\\/])+(?=[\w-]+\.(?:rs|go):\d)/g

/**
 * Makes the paths of the store relative, as in `store/log`. Of any other path, keeps only the name of the
 * file.
 */
function withShortPaths(line: string): string {
  // A path ends at a space or a quote, unless it is in one of these directories. A nested one must come
  // first.
  const directories = [homedir(), tmpdir(), process.cwd()].sort((a, b) => b.length - a.length)
  return directories
    .reduce((text, path) => text.replaceAll(path, () => path.replaceAll(/[\s'"]/g, '_')), line)
    .replaceAll(scratchPath, (_, inner: string) => inner.replaceAll(/\\+/g, '/'))
    .replaceAll(absoluteDirectories, '')
    .replaceAll(sourceDirectories, '')
}
