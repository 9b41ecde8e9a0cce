/** Runs a store under strace and reconstructs the disk state after each system call. */

import { spawnSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { dirname, relative } from 'node:path'
import type { DiskState } from 'holdfast/disk'
import type { Event } from '../core/oracle.ts'
import { loadDisk } from '../trace/disk-image.ts'
import { replayedSyscalls, SyscallReplayer } from '../trace/syscall-replayer.ts'
import { CallReader, parseDescriptorPath, parseTracedBytes, type TracedCall } from '../trace/traced-call.ts'
import type { ChildMessage, RunRequest } from './child.ts'
import { SkipError, type Target } from './fault-mode.ts'
import { childProcessSkipReason, type ProcessExit, StorageProcess } from './storage-process.ts'

/** strace truncates the data of longer writes. */
const maxWriteBytes = 16 * 2 ** 20

type Recorded =
  /** The set of possible crash states has changed. */
  | { readonly kind: 'crash-point'; readonly disk: DiskState }
  | { readonly kind: 'event'; readonly event: Event }
  /** A system call failed with an injected error. */
  | { readonly kind: 'failed'; readonly call: string }
  /** The process exited before finishing the history. */
  | { readonly kind: 'exited'; readonly exit: ProcessExit }

const straceCommand: readonly string[] = [
  ...['strace', '-f', '-y', '-xx', '-qq', '-s', String(maxWriteBytes), '--seccomp-bpf', '-e', 'signal=none'],
  ...['-e', `trace=${replayedSyscalls.map((name) => `?${name}`)}`],
]

/** Implements {@link FaultMode.skipReason} for modes that need strace. */
export async function straceSkipReason(target: Target): Promise<string | undefined> {
  const skipReason = await childProcessSkipReason(target)
  if (skipReason !== undefined) return skipReason
  if (process.platform !== 'linux') return `strace requires Linux, but the platform is ${process.platform}`
  const { error, status } = spawnSync('strace', ['-qq', '-o', '/dev/null', 'true'], { stdio: 'ignore' })
  if (error !== undefined) return 'strace is not installed'
  return status === 0 ? undefined : 'strace is not permitted to trace processes'
}

export interface RecordingOptions {
  readonly target: Target
  readonly volatileFiles: ReadonlySet<string>
  readonly request: RunRequest
  /** The initial contents of the store's parent directory. */
  readonly disk: DiskState
  /** Extra arguments for strace. */
  readonly strace?: readonly string[]
  /** Whether the extra arguments filter the trace, in which case the disk state is not reconstructed. */
  readonly isPartial?: boolean
  /** A shell command to run in the child process before Node starts, such as `ulimit -f 8`. */
  readonly shell?: string | undefined
}

/**
 * Runs a history and yields its events and crash points in order.
 *
 * @throws {SkipError} If the store modifies its files in a way that strace cannot see.
 */
export async function* recordRun(options: RecordingOptions): AsyncGenerator<Recorded> {
  const { target, volatileFiles, request, disk, strace = [], isPartial = false, shell } = options
  const inShell = shell === undefined ? [] : ['sh', '-c', `${shell}; exec "$0" "$@"`]
  const process = StorageProcess.acquire(target, [
    ...[...straceCommand, ...strace],
    // Node's stdio pipes are sockets, which strace cannot open by path, so go through `cat`.
    ...['-o', '|exec cat >&4', ...inShell],
  ])
  const root = realpathSync(dirname(request.directory))
  const replayer = new SyscallReplayer({ root, disk, volatileFiles })
  const calls = new CallReader()
  let isFinished = false
  let hasFailed = false
  try {
    process.send(request)
    while (!isFinished) {
      const line = await process.readLine()
      if (line === undefined) return yield { kind: 'exited', exit: await process.exited }
      const call = calls.parse(line)
      if (call === undefined) continue
      const message = decodeChildMessage(call)
      if (message?.kind === 'finished') isFinished = true
      else if (message !== undefined && message.kind !== 'threw') yield { kind: 'event', event: message }
      else if (/\(INJECTED\)$| -1 EFBIG /.test(line.slice(-80))) {
        // Lift the file size limit set by `shell` after it has caused one failure.
        if (!line.endsWith('(INJECTED)'))
          spawnSync('prlimit', ['--fsize=unlimited', '--pid', String(call.thread)])
        hasFailed = true
        yield { kind: 'failed', call: formatSyscall(call, root) }
      }
      for (const state of isPartial ? [] : replayer.apply(call)) yield { kind: 'crash-point', disk: state }
    }
  } finally {
    // Reuse the process only if it finished and injects no errors: strace counts invocations from startup.
    if (isFinished && strace.length === 0) process.release()
    else process.kill()
  }
  // Skip validation after an I/O error, because garbage collection may close a half-opened store at any time.
  if (!isPartial && !hasFailed && loadDisk(root, volatileFiles).hash() !== replayer.disk.hash())
    throw new SkipError('strace missed some writes: the store may use mmap or io_uring')
}

const formatSyscall = ({ name, args }: TracedCall, root: string): string =>
  `${name} ${relative(root, parseDescriptorPath(args[0]) ?? root)}`.trim()

/** Decodes the message if this system call is the child's write to descriptor 3. See `child.ts`. */
function decodeChildMessage({ name, args, result }: TracedCall): ChildMessage | undefined {
  const isMessage =
    name === 'writev' &&
    result !== undefined &&
    args[0]?.startsWith('3<') &&
    parseDescriptorPath(args[0]) === '/dev/null'
  return isMessage ? (JSON.parse(parseTracedBytes(args[1]).toString()) as ChildMessage) : undefined
}
