/** Records and parses the system calls of a child process with strace. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'

export const isStraceMissing: boolean = spawnSync('strace', ['-V']).error !== undefined

export interface SystemCall {
  readonly name: string
  /** The argument list as printed by strace. */
  readonly args: string
  readonly result: string
  /** Path of the descriptor in the first argument, as resolved by `strace -y`. */
  readonly path: string | undefined
}

/** Returns a command prefix that records `calls` from the process and its threads in `file`. */
export function strace(file: string, calls: string, inject: readonly string[] = []): string[] {
  const injections = inject.flatMap((expression) => ['-e', `inject=${expression}`])
  return ['strace', '-f', '-qq', '-y', '-s', '64', '-o', file, '-e', `trace=${calls}`, ...injections]
}

/** Parses a trace in completion order, rejoining calls that another thread's output split in two. */
export function readCalls(file: string): SystemCall[] {
  const unfinished = new Map<string, string>()
  const calls: SystemCall[] = []
  for (const line of readFileSync(file, 'utf8').split('\n')) {
    const [, thread = '', rest = ''] = /^(\d+)\s+(.*)$/.exec(line) ?? []
    const started = /^(.*) <unfinished \.\.\.>$/.exec(rest)
    if (started) unfinished.set(thread, started[1] ?? '')
    const resumed = /^<\.\.\. \w+ resumed>(.*)$/.exec(rest)
    const complete = resumed ? `${unfinished.get(thread) ?? ''}${resumed[1] ?? ''}` : started ? '' : rest
    const call = /^(\w+)\((.*)\)\s+= (.*)$/.exec(complete)
    if (!call) continue
    const [, name = '', args = '', result = ''] = call
    calls.push({ name, args, result, path: /^\d+<([^>]*)>/.exec(args)?.[1] })
  }
  return calls
}
