/** Records an unmodified program, and runs its checker. */
import { spawn } from 'node:child_process'
import { closeSync, mkdirSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { DiskState } from 'holdfast/disk'
import { AdapterError } from '../adapters/index.ts'
import type { Guarantees } from '../core/adapter.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { describeExit, killGroup, readLines } from '../core/processes.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { callTimeoutSeconds, withTimeout } from '../core/watchdog.ts'
import { loadDisk, saveDisk, storeName } from '../trace/disk-image.ts'
import { type CrashPoint, Recorder } from '../trace/recorder.ts'
import { straceCommand } from '../trace/strace.ts'
import { CallReader, parseDescriptorPath, parseTracedBytes, type TracedCall } from '../trace/traced-call.ts'

/** Shell commands, each of which runs in the data directory. */
export interface Program extends Guarantees {
  readonly setup?: string | undefined
  readonly workload: string
  readonly check: string
}

/** One crash-free run of a program, and the means to check its crash states. */
export interface RecordedProgram {
  /** The crash points, each with the number of bytes of `output` that the program had printed by then. */
  readonly points: readonly CrashPoint<number>[]
  readonly output: Buffer
  /** Gaps in the evidence that the user can close. */
  readonly warnings: readonly string[]
  /** Whether several checkers may run at once. */
  readonly isIsolated: boolean
  /** Runs the checker. Returns how it failed, as a phrase that completes "the checker ...", if it did. */
  check(disk: DiskState, printed: Buffer): Promise<string | undefined>
  /** Saves all that the checker needs in the empty directory `root`. */
  keep(disk: DiskState, printed: Buffer, root: string): void
}

const outputName = 'holdfast-output'

/** Returns how a command failed, if it did. A traced command writes the output file, and others read it. */
async function runShell(
  command: string,
  root: string,
  onCall?: (call: TracedCall) => void,
): Promise<string | undefined> {
  const [cwd, output] = [join(root, storeName), join(root, outputName)]
  const file = openSync(output, 'a+')
  const [program = '', ...args] = [
    ...(onCall ? straceCommand() : []),
    '/bin/sh',
    '-c',
    onCall ? command : `exec >&2\n${command}`,
  ]
  const child = spawn(program, args, {
    ...{ cwd, detached: true },
    stdio: onCall ? ['ignore', file, 'pipe', 'ignore', 'pipe'] : [file, 'ignore', 'pipe'],
    env: { ...process.env, HOLDFAST_OUTPUT: output, UV_USE_IO_URING: '0' },
  })
  closeSync(file)
  const [exited, reader] = [describeExit(child), new CallReader()]
  const seconds = callTimeoutSeconds() * (onCall ? 4 : 1)
  const timeout = new Error(`timed out after ${seconds} s`)
  const finish = async () => {
    for await (const line of onCall ? readLines(child.stdio[4] as Readable) : []) {
      const call = reader.parse(line)
      if (call !== undefined) onCall?.(call)
    }
    return await exited.then((description) => (child.exitCode === 0 ? undefined : description))
  }
  return await withTimeout(seconds, () => timeout, finish)
    .catch((error) => (error === timeout ? timeout.message : Promise.reject(error)))
    .finally(() => killGroup(child))
}

function requireSuccess(subject: string, failure: string | undefined): void {
  if (failure !== undefined)
    throw new AdapterError(`${subject} ${failure}\nCommands run in a new directory, so use absolute paths`)
}

/** Runs the setup, and records the workload. */
export const recordProgram = (program: Program): Promise<RecordedProgram> =>
  withScratchDirectory(async (root) => {
    const volatileFiles = [outputName, ...(program.volatileFiles ?? [])]
    mkdirSync(join(root, storeName))
    requireSuccess('The setup', await runShell(program.setup ?? '', root))
    const disk = loadDisk(root, volatileFiles)
    // Take the output from the trace, because reopening /dev/stdout truncates the file.
    const chunks: Buffer[] = []
    let printed = 0
    const recorder = new Recorder({ root, disk, volatileFiles }, () => printed)
    recorder.phase = 'the workload'
    const failure = await runShell(program.workload, root, (call) => {
      recorder.apply(call)
      const target = /write|sendfile/.test(call.name) ? 0 : /splice|copy/.test(call.name) ? 2 : -1
      if (parseDescriptorPath(call.args[target]) !== join(root, outputName) || !(Number(call.result) > 0))
        return
      if (!call.name.includes('write')) recorder.replayer.unsupported ??= `prints with ${call.name}`
      chunks.push(parseTracedBytes(call.args[1]).subarray(0, Number(call.result)))
      printed += Number(call.result)
      recorder.mark('acknowledgement', `${printed} bytes printed`)
      recorder.addPoint('printed', true)
    })
    requireSuccess('The workload', failure)
    const [files, output] = [loadDisk(root, volatileFiles), Buffer.concat(chunks)]
    const blindSpot = recorder.findBlindSpot(files)
    if (blindSpot !== undefined) throw new IncompleteError(blindSpot)
    if (recorder.replayer.disk.changeCount === disk.changeCount)
      throw new IncompleteError('the workload changed nothing in its working directory')
    requireSuccess('Even without a crash, the checker', await runChecker(program, files, output))
    const warning = 'the workload printed at most once. To check durability, print and flush after each write'
    return {
      points: recorder.points,
      output,
      warnings: chunks.length < 2 ? [warning] : [],
      isIsolated: false,
      check: (state, text) => runChecker(program, state, text),
      keep,
    }
  })

const runChecker = ({ check }: Program, disk: DiskState, output: Buffer): Promise<string | undefined> =>
  withScratchDirectory((root) => {
    keep(disk, output, root)
    return runShell(check, root)
  })

function keep(disk: DiskState, printed: Buffer, root: string): void {
  saveDisk(disk, root)
  writeFileSync(join(root, outputName), printed)
}
