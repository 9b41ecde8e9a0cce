/** Lets storage live under strace, so that at each moment it is known what is on the disk. */

import { spawnSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { dirname, relative } from 'node:path'
import type { DiskState } from 'holdfast/disk'
import type { Event } from '../core/judge.ts'
import { loadDisk } from '../trace/disk-image.ts'
import { Follower, followedCalls } from '../trace/follower.ts'
import { bytesIn, CallReader, shownPathIn, type TracedCall } from '../trace/traced-call.ts'
import type { Order, Said } from './child.ts'
import { CannotTryError, type Target } from './ending.ts'
import { type End, StorageProcess, whyNotKilled } from './storage-process.ts'

/** A longer write is not recorded whole. */
const writeBytesMax = 16 * 2 ** 20

export type Recorded =
  /** A loss of power may have another outcome than before. */
  | { readonly kind: 'moment'; readonly disk: DiskState }
  | { readonly kind: 'event'; readonly event: Event }
  /** A call that strace made to fail. */
  | { readonly kind: 'failed'; readonly call: string }
  /** The process did. */
  | { readonly kind: 'died'; readonly end: End }

const straceCommand: readonly string[] = [
  ...['strace', '-f', '-y', '-xx', '-qq', '-s', String(writeBytesMax), '--seccomp-bpf', '-e', 'signal=none'],
  ...['-e', `trace=${followedCalls.map((name) => `?${name}`)}`],
]

/** As {@link Ending.whyNot}. */
export async function whyNotRecorded(target: Target): Promise<string | undefined> {
  const whyNot = await whyNotKilled(target)
  if (whyNot !== undefined) return whyNot
  if (process.platform !== 'linux') return `strace needs Linux, and this is ${process.platform}`
  const { error, status } = spawnSync('strace', ['-qq', '-o', '/dev/null', 'true'], { stdio: 'ignore' })
  if (error !== undefined) return 'strace is not installed'
  return status === 0 ? undefined : 'strace may not trace processes here'
}

export interface RecordingOptions {
  readonly target: Target
  readonly volatileFiles: ReadonlySet<string>
  readonly order: Order
  /** What is in the directory that holds the storage's own. */
  readonly disk: DiskState
  /** More arguments of strace. */
  readonly strace?: readonly string[]
  /** By these it shows only some of the calls: then nothing is known of the disk. */
  readonly isPartial?: boolean
  /** What a shell does in the process before the storage is there: `ulimit -f 8`. */
  readonly shell?: string | undefined
}

/**
 * Lets storage live through a history.
 * @throws {CannotTryError} it writes to its files in a way that strace does not show
 */
export async function* record(options: RecordingOptions): AsyncGenerator<Recorded> {
  const { target, volatileFiles, order, disk, strace = [], isPartial = false, shell } = options
  const inShell = shell === undefined ? [] : ['sh', '-c', `${shell}; exec "$0" "$@"`]
  const process = StorageProcess.take(target, [
    ...[...straceCommand, ...strace],
    // What Node calls a pipe is a socket, which strace cannot open by its name.
    ...['-o', '|exec cat >&4', ...inShell],
  ])
  const root = realpathSync(dirname(order.directory))
  const follower = new Follower({ root, disk, volatileFiles })
  const calls = new CallReader()
  let hasLived = false
  let hasFailed = false
  try {
    process.order(order)
    while (!hasLived) {
      const line = await process.next()
      if (line === undefined) return yield { kind: 'died', end: await process.ended }
      const call = calls.take(line)
      if (call === undefined) continue
      const said = saidBy(call)
      if (said?.kind === 'lived') hasLived = true
      else if (said !== undefined && said.kind !== 'threw') yield { kind: 'event', event: said }
      else if (/\(INJECTED\)$| -1 EFBIG /.test(line.slice(-80))) {
        // Where `shell` has set a limit, it is for one failure.
        if (!line.endsWith('(INJECTED)'))
          spawnSync('prlimit', ['--fsize=unlimited', '--pid', String(call.thread)])
        hasFailed = true
        yield { kind: 'failed', call: sayCall(call, root) }
      }
      for (const moment of isPartial ? [] : follower.take(call)) yield { kind: 'moment', disk: moment }
    }
  } finally {
    // Whoever has seen enough leaves it in the middle of a history. Calls that are to fail are counted from the start of a process.
    if (hasLived && strace.length === 0) process.rest()
    else process.kill()
  }
  // Storage that could not be opened may still be closed, whenever its garbage is collected.
  if (!isPartial && !hasFailed && loadDisk(root, volatileFiles).hash() !== follower.disk.hash())
    throw new CannotTryError('strace does not show all that it writes: it may use mapped memory or io_uring')
}

const sayCall = ({ name, args }: TracedCall, root: string): string =>
  `${name} ${relative(root, shownPathIn(args[0]) ?? root)}`.trim()

/** What the process says itself, see `child.ts`. */
function saidBy({ name, args, result }: TracedCall): Said | undefined {
  const isSaid =
    name === 'writev' &&
    result !== undefined &&
    args[0]?.startsWith('3<') &&
    shownPathIn(args[0]) === '/dev/null'
  return isSaid ? (JSON.parse(bytesIn(args[1]).toString()) as Said) : undefined
}
