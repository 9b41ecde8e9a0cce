/** Keeps the names and messages of a store from acting on a terminal or a shell. All output passes through here. */

/** Control characters, invisible formatting such as a change of direction, and Unicode's line breaks. */
const unsafe = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu

const shortEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' }

const escapeUnit = (unit: string): string =>
  shortEscapes[unit] ?? `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`

/** Writes each unsafe character as an escape of JSON. Escaping twice changes nothing. */
export const escapeLine = (text: string): string =>
  text.replaceAll(unsafe, (character) => character.split('').map(escapeUnit).join(''))

/** Like {@link escapeLine}, but keeps the line breaks. */
export const escapeLines = (text: string): string => text.split('\n').map(escapeLine).join('\n')

export const print = (text: string): void => void process.stdout.write(escapeLines(`${text}\n`))

export const printError = (text: string): void => void process.stderr.write(escapeLines(`${text}\n`))

/** Rethrows an error that a test runner will print, together with its stack and its causes. */
export function rethrowEscaped(error: unknown): never {
  const seen = new Set<Error>()
  for (let link = error; link instanceof Error && !seen.has(link); link = link.cause) {
    seen.add(link)
    Reflect.set(link, 'stack', escapeLines(link.stack ?? ''))
    Reflect.set(link, 'message', escapeLines(link.message))
  }
  throw error
}

/**
 * Quotes a word for a POSIX shell, if it needs that. An unsafe character becomes a call of `printf`, because not
 * every shell has `$'...'`. A line break stays inside the quotes, because a shell would strip it from that call.
 */
export function quoteWord(word: string): string {
  if (/^[\w./:,-]+$/.test(word)) return word
  const toOctal = (text: string): string =>
    Array.from(Buffer.from(text), (byte) => `\\${byte.toString(8)}`).join('')
  const quoted = word
    .replaceAll("'", "'\\''")
    .replaceAll(unsafe, (character) =>
      character === '\n' ? character : `'"$(printf '${toOctal(character)}')"'`,
    )
  return `'${quoted}'`
}

/** Returns the words of an option. A separate value that starts with a dash would be taken for another option. */
export const optionWords = (name: string, value: string): string[] =>
  value.startsWith('-') ? [`--${name}=${value}`] : [`--${name}`, value]

/** Formats an option that the user can add to a command. */
export const quoteOption = (name: string, value: string): string =>
  optionWords(name, value).map(quoteWord).join(' ')
