/** Observes and stops the processes that run a store. */
import type { ChildProcess } from 'node:child_process'
import type { Readable } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import { stripVTControlCharacters } from 'node:util'
import { hasProcFiles, listProcesses, readProcessFile } from './process-family.ts'

/** The line protocol programs that this process has started, with the path of the socket on which each replies. */
export const runningCommands: Map<ChildProcess, string> = new Map()

process.once('exit', () => {
  for (const command of runningCommands.keys()) command.kill('SIGKILL')
})

/** Resolves to a phrase such as "exited with code 1: ...", with the most telling line of standard error. */
export function describeExit(child: ChildProcess): Promise<string> {
  let stderr = ''
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    stderr = (stderr + text).slice(-65_536)
  })
  return new Promise((resolve) => {
    child.once('error', ({ message }) => resolve(`could not start: ${message}`))
    child.once('close', (code, signal) => resolve(formatExit(signal ?? `code ${code}`, stderr)))
  })
}

/** The limit on an error message from another process. It leaves room for long paths. */
export const maxHeadlineLength = 1000

/** Describes an exit with `status`, such as `code 1`, and adds the most telling line of `stderr`. */
export function formatExit(status: string, stderr: string): string {
  // CI systems often force colors.
  const plain = stripVTControlCharacters(stderr).replaceAll('\r\n', '\n')
  const line = findHeadline(plain).replace('\n', ' ').slice(0, maxHeadlineLength)
  return `exited with ${status}${line && `: ${line}`}`
}

const headlinePatterns = [
  /^(?:panic:|fatal error:|\[?\w*Error\b|thread '[^'\n]*' (?:\(\d+\) )?panicked.*\n).*/gm,
  // An exception in Python follows the frames of its traceback. Its class may have any name.
  /^(?=\S)(?<=^ {2}File ".*\n(?: {4}.*\n)*).*/gm,
]
/** Node.js prints an uncaught error below a caret that marks its place, and then its own version. */
const belowCaret = /^(?=\S)(?<=^ *\^+\n\n?).*/gm

/** The panics with which Rust reacts to an earlier panic. They are the same for every bug. */
const secondaryPanic = /\n(.*(value: Any \{|PoisonError)|panic in a (destructor|function that cannot unwind))/

/** Returns the last fatal error that a runtime has printed, or else the last line. */
function findHeadline(stderr: string): string {
  const fromNode = stderr.slice(0, stderr.lastIndexOf('\nNode.js v') + 1)
  const headlines = headlinePatterns
    .flatMap((pattern) => [...stderr.matchAll(pattern)])
    .concat([...fromNode.matchAll(belowCaret)])
    .sort((a, b) => a.index - b.index)
    .map(([headline]) => headline)
  const primary = headlines.findLast((headline) => !secondaryPanic.test(headline))
  return primary ?? headlines.at(-1) ?? stderr.trim().split('\n').at(-1) ?? ''
}

/** Kills the process group of a detached child, or on Windows the child alone. Returns whether it was running. */
export function killGroup(child: ChildProcess): boolean {
  const { pid } = child
  if (process.platform === 'win32') return child.kill('SIGKILL')
  try {
    return pid !== undefined && process.kill(-pid, 'SIGKILL')
  } catch {
    return false
  }
}

/** Waits until a child's descendants are gone. They keep their locks while the kernel frees their memory. */
export async function waitForGroup(child: ChildProcess): Promise<void> {
  const isRunning = (): boolean =>
    !hasProcFiles || listProcesses().some((pid) => isLiveMember(pid, child.pid))
  for (let polls = 0; polls < 3000 && killGroup(child) && isRunning(); polls++) await setTimeout(10)
}

/** Zombies do not count, because a container may have no process that reaps them. */
function isLiveMember(pid: number, group: number | undefined): boolean {
  const stat = readProcessFile(pid, 'stat')
  const { 0: state, 2: ownGroup, 17: threads } = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return Number(ownGroup) === group && (state !== 'Z' || Number(threads) > 1)
}

/**
 * Yields newline-terminated lines. Each is decoded by itself, because V8 keeps a whole string for as long as any
 * slice of it is in use.
 */
export async function* readLines(
  stream: Readable,
  decode: (line: Buffer) => string = String,
): AsyncGenerator<string> {
  let parts: Buffer[] = []
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    let from = 0
    for (let end = chunk.indexOf('\n'); end >= 0; end = chunk.indexOf('\n', from)) {
      const last = chunk.subarray(from, end)
      const line = decode(parts.length === 0 ? last : Buffer.concat([...parts, last]))
      parts = []
      from = end + 1
      yield line
    }
    if (from < chunk.length) parts.push(chunk.subarray(from))
  }
}
