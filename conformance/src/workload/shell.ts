/** Runs one of a program's commands, and stops all that it leaves running. */
import { spawn } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { runEnvironment } from '../core/cleanup.ts'
import { listProcesses, ProcessFamily } from '../core/process-family.ts'
import { formatExit } from '../core/processes.ts'
import { callTimeoutSeconds, withTimeout } from '../core/watchdog.ts'
import { storeName } from '../trace/disk-image.ts'
import { straceCommand } from '../trace/strace.ts'
import { messagesName, outputName } from './workspace.ts'

export interface ShellOptions {
  /** The workload writes the output file. The other commands read it from standard input. */
  readonly role: 'setup' | 'workload' | 'checker'
  /** The root of the workspace. */
  readonly root: string
  /** An strace command to run under. */
  readonly tracer: readonly string[]
}

export interface ShellFailure {
  /** Such as "exited with code 1". */
  readonly text: string
  /** Such as `code 1` or `SIGKILL`. A command that timed out has none. */
  readonly status?: string
}

export interface ShellResult {
  /** How the command failed, if it did. */
  readonly failure: ShellFailure | undefined
  /** The names of the processes that it left running. */
  readonly leftovers: readonly string[]
}

/** Records nothing, but identifies every descendant, even a daemon that has overwritten its environment. */
export const idleTracer: readonly string[] = straceCommand(['setsid'], '/dev/null', [])

/** strace exits only after the last descendant, so the command's status needs a channel of its own. */
const reportStatus = '/bin/sh -c "$1" 3>&-; echo $? >&3'
/** The time for processes such as `tee` to finish after the setup or the workload has. */
const lingerMs = 1000
const maxMessageBytes = 65_536

export async function runShell(command: string, { role, root, tracer }: ShellOptions): Promise<ShellResult> {
  const outputPath = join(root, outputName)
  const family = new ProcessFamily(`HOLDFAST_OUTPUT=${outputPath}`, listProcesses())
  const output = fs.openSync(outputPath, role === 'workload' ? 'a' : 'r')
  // Use a file, because the command would not be over until a daemon had closed a pipe.
  fs.rmSync(join(root, messagesName), { force: true })
  const messages = fs.openSync(join(root, messagesName), 'a+')
  try {
    const [program = '', ...args] = [...tracer, '/bin/sh', '-c', reportStatus, 'sh', command]
    const child = spawn(program, args, {
      cwd: join(root, storeName),
      detached: true,
      stdio:
        role === 'workload' ? ['ignore', output, messages, 'pipe'] : [output, messages, messages, 'pipe'],
      env: { ...runEnvironment(), HOLDFAST_OUTPUT: outputPath },
    })
    const closed = new Promise<string>((resolve, reject) => {
      child.once('error', reject).once('close', (code, signal) => resolve(signal ?? `code ${code}`))
    })
    const reported = new Promise<string>((resolve) => {
      child.stdio[3]?.once('data', (code) => resolve(`code ${Number(String(code))}`))
    })
    const seconds = callTimeoutSeconds() * (role === 'checker' ? 1 : 4)
    const timeout = new Error(`timed out after ${seconds} s`)
    const describe = (status: string) =>
      formatExit(status, readTail(messages)).replaceAll(join(root, storeName), '.')
    const failure = await withTimeout(
      seconds,
      () => timeout,
      () => Promise.race([reported, closed]),
    ).then(
      (status) => (status === 'code 0' ? undefined : { status, text: describe(status) }),
      (error) => (error === timeout ? { text: timeout.message } : Promise.reject(error)),
    )
    if (role !== 'checker') await Promise.race([closed, setTimeout(lingerMs, undefined, { ref: false })])
    const leftovers = await family.stop(child.pid as number)
    await closed
    return { failure, leftovers }
  } finally {
    fs.closeSync(output)
    fs.closeSync(messages)
  }
}

function readTail(descriptor: number): string {
  const buffer = Buffer.alloc(maxMessageBytes)
  const from = Math.max(0, fs.fstatSync(descriptor).size - buffer.length)
  return buffer.toString('utf8', 0, fs.readSync(descriptor, buffer, 0, buffer.length, from))
}
