/** Parses the output of `strace -f -y -xx`, which has one call per line and hex-escapes every string. */
import type { Content } from 'holdfast/internal/disk'

/** Identifies a call within a run: the `nth` of its name on its path, counted from 1. */
export interface CallAddress {
  readonly name: string
  readonly path: string
  readonly nth: number
}

export interface TracedCall {
  readonly thread: number
  readonly name: string
  readonly args: readonly string[]
  /** The return value, such as `3</path>` or `-1 ENOENT (...)`. `undefined` if the call is unfinished. */
  readonly result: string | undefined
  /** Whether the call was reported before, as unfinished. */
  readonly isResumed?: boolean
  /** The contents of the files that have been mapped for writing, as of this call. See `mapped-files.ts`. */
  readonly snapshot?: ReadonlyMap<string, Content>
  /** For `mmap`, the key under which later snapshots have the file. */
  readonly mappedFile?: string | undefined
  /** How to aim a fault at this call. Only the `node` recorder sets it. */
  readonly address?: CallAddress
  /** The bytes of a write, if they are not in `args`. */
  readonly data?: Buffer
  /** The lines of its stack. The `node` recorder sets it in a replay that takes stacks. */
  readonly stack?: readonly string[] | undefined
}

const linePattern = /^(\d+) +/
const unfinished = ' <unfinished ...>'
const resumedPattern = /^<\.\.\. \w+ resumed>/

const readPattern = /^\d+ +(?:<\.\.\. )?p?read(?:v2?|64)?[( ]/
/** Enough for the ID of a thread and the name of its call. */
const headBytes = 32

/** Decodes a line without the data that its call has read. Nothing needs that data, and it can be most of a trace. */
export function decodeTraceLine(line: Buffer): string {
  const start = readPattern.test(line.toString('latin1', 0, headBytes)) ? line.indexOf('"') : -1
  if (start < 0) return line.toString()
  return line.toString('latin1', 0, start + 1) + line.toString('latin1', line.lastIndexOf('"'))
}

/** Parses trace lines, reassembling calls that were split by output from other threads. */
export class CallReader {
  /** The first half of each unfinished call, by thread. */
  readonly #unfinished = new Map<number, string>()

  /** Returns `undefined` if the line is not a system call. */
  parse(line: string): TracedCall | undefined {
    const [prefix = '', thread = ''] = linePattern.exec(line) ?? []
    const text = line.slice(prefix.length)
    const number = Number(thread)
    if (text.endsWith(unfinished)) {
      const started = text.slice(0, -unfinished.length)
      this.#unfinished.set(number, started)
      return parseCall(number, started, undefined)
    }
    const [resumed] = resumedPattern.exec(text) ?? []
    const rest = resumed && text.slice(resumed.length)
    const complete = rest === undefined ? text : `${this.#unfinished.get(number) ?? ''}${rest}`
    const equals = complete.lastIndexOf(' = ')
    const end = complete.lastIndexOf(')', equals)
    if (equals < 0) return undefined
    const call = parseCall(number, complete.slice(0, end), complete.slice(equals + 3))
    return resumed === undefined ? call : { ...call, isResumed: true }
  }
}

function parseCall(thread: number, text: string, result: string | undefined): TracedCall {
  const open = text.indexOf('(')
  return { thread, name: text.slice(0, open), args: splitArguments(text.slice(open + 1)), result }
}

/** Splits at top-level commas. Skips over strings, which may be very long and contain only hex escapes. */
function splitArguments(text: string): string[] {
  const args: string[] = []
  let depth = 0
  let from = 0
  for (let at = 0; at < text.length; at++) {
    const character = text[at]
    if (character === '"') at = text.indexOf('"', at + 1)
    else if (character === '[' || character === '{' || character === '(') depth += 1
    else if (character === ']' || character === '}' || character === ')') depth -= 1
    else if (character === ',' && depth === 0) {
      args.push(text.slice(from, at).trim())
      from = at + 1
    }
    if (at < 0) break
  }
  return [...args, text.slice(from).trim()]
}

/** Parses a leading decimal or hexadecimal integer. */
export function parseTracedNumber(argument: string | undefined): number | undefined {
  const [found] = /^-?(?:0x[0-9a-f]+|\d+)/.exec(argument ?? '') ?? []
  return found === undefined ? undefined : Number(found)
}

/** Parses the path that strace prints after a file descriptor or AT_FDCWD. */
export function parseDescriptorPath(argument: string | undefined): string | undefined {
  const [, hex] = /^(?:\d+|AT_FDCWD)<((?:\\x[0-9a-f]{2})*)>/.exec(argument ?? '') ?? []
  return hex === undefined ? undefined : fromHex(hex).toString()
}

/** Decodes a string, or concatenates the buffers of an iovec array: `[{iov_base="...", iov_len=2}, ...]`. */
export function parseTracedBytes(argument = ''): Buffer {
  const strings = argument.split('"').filter((_, at) => at % 2 === 1)
  return strings.length === 1 ? fromHex(strings[0] ?? '') : Buffer.concat(strings.map(fromHex))
}

/** Returns the bytes that a call tries to write. */
export const bytesOfWrite = ({ data, args }: TracedCall): Buffer => data ?? parseTracedBytes(args[1])

/** Escapes a string as strace does. */
export const escapeText = (text: string): string =>
  Buffer.from(text).toString('hex').replaceAll(/../g, '\\x$&')

function fromHex(text: string): Buffer {
  // Fast path for all-zero data, because preallocation writes megabytes of it.
  if (text.startsWith('\\x00') && text.slice(4) === text.slice(0, -4)) return Buffer.alloc(text.length / 4)
  const bytes = Buffer.allocUnsafe(text.length >> 2)
  const digit = (code: number): number => (code & 15) + 9 * (code >> 6)
  for (let at = 0; at < bytes.length; at++)
    bytes[at] = 16 * digit(text.charCodeAt(4 * at + 2)) + digit(text.charCodeAt(4 * at + 3))
  return bytes
}
