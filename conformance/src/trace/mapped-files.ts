/**
 * Adds writes through shared memory mappings to a trace. They need no system call, so strace sends SIGSTOP at
 * each call that could depend on them, and the mapped files are read before the process continues:
 *
 *     store     writes to memory -- msync -- stopped ........................ continues
 *     watcher                         '-- reads the files -- all threads stopped? -- SIGCONT
 *
 * A snapshot has all that was written before its call. It may also have later writes of other threads, but none
 * that waited for this or a later sync, because no thread has seen the result of those yet. It is therefore a
 * state that a power failure during the call could leave.
 */

import fs from 'node:fs'
import { blockBytes, Content } from 'holdfast/internal/disk'
import { TooLargeError } from '../core/incomplete-error.ts'
import { readProcessFile, sendSignal } from '../core/process-family.ts'
import { replyFileVariable } from '../core/reply-file.ts'
import { escapeLine } from '../core/terminal.ts'
import { callTimeoutSeconds } from '../core/watchdog.ts'
import { readBlocks } from './disk-image.ts'
import type { Layout } from './layout.ts'
import { Budget } from './limits.ts'
import { isWritableMapping, syscallEffects } from './syscall-replayer.ts'
import { CallReader, parseDescriptorPath, parseTracedNumber, type TracedCall } from './traced-call.ts'

/**
 * The kinds of system call at which the store is stopped. The other calls that change files (open, fallocate
 * and copies) are left out, because the pending SIGSTOP would interrupt them on every retry.
 */
const stoppedEffects = ['sync', 'write', 'resize', 'rename', 'link', 'remove']
const stoppedCalls = [
  'mmap',
  ...[...syscallEffects].filter(([, effect]) => stoppedEffects.includes(effect)).map(([name]) => name),
]

export const isStoppingCall = ({ name }: TracedCall): boolean => stoppedCalls.includes(name)

/**
 * The arguments for a trace that a {@link MappedFileWatcher} reads. They rule out the seccomp filter and other
 * injections into these calls, so use them only for a store that is known to map a file.
 */
export const stopForSnapshots: readonly string[] = [
  '-E',
  `${replyFileVariable}=1`,
  '--signal=SIGSTOP',
  `--inject=${stoppedCalls.map((name) => `?${name}`)}:signal=SIGSTOP`,
]

/** Tells the user what a test of a store that maps the file at `path` leaves out. */
export const describeMappingLimits = (path: string): string =>
  `${escapeLine(path)} is written through mmap and was compared only at system calls, so its contents between two calls ` +
  'were not tested, and a reply that races with its sync may have been missed'

export interface MappedFileWatcherOptions {
  readonly layout: Layout
  readonly volatileFiles: readonly string[]
  /** Checks whether a write outside the data may acknowledge something, which makes it a crash point. */
  isAcknowledgement(call: TracedCall): boolean
}

interface WatchedFile {
  /** Our own, which follows the file through renames. */
  readonly descriptor: number
  /** The path on the disk under which it was mapped. */
  readonly path: string
  content: Content
  /** A file from O_TMPFILE is `unnamed` until it is linked. */
  state: 'unnamed' | 'named' | 'deleted'
}

/** Parses a live trace, adds snapshots to its calls, and continues the processes that it shows as stopped. */
export class MappedFileWatcher extends CallReader {
  /** Why the snapshots are unreliable, if they are. */
  blindSpot: string | undefined
  readonly #options: MappedFileWatcherOptions
  /** By device and inode. */
  readonly #files = new Map<string, WatchedFile>()
  /** The threads that have made a stopping call, and that we have not continued since. */
  readonly #held = new Set<number>()
  /** The threads that the trace has shown as stopped. */
  readonly #stopped = new Set<number>()
  /** The threads of each thread's process, as last listed. This saves a listing for all but the last to stop. */
  readonly #siblings = new Map<number, readonly number[]>()
  /** The trace does not show that a thread has exited instead of stopping. */
  readonly #timer = setInterval(() => {
    for (const thread of this.#stopped) this.#continueProcessOf(thread)
  }, 10)

  constructor(options: MappedFileWatcherOptions) {
    super()
    this.#options = options
  }

  override parse(line: string): TracedCall | undefined {
    if (line.endsWith('--- stopped by SIGSTOP ---')) {
      const thread = Number.parseInt(line, 10)
      this.#stopped.add(thread)
      const siblings = this.#siblings.get(thread) ?? []
      if (siblings.every((other) => this.#stopped.has(other))) this.#continueProcessOf(thread)
    }
    const call = super.parse(line)
    if (call === undefined || !isStoppingCall(call)) return call
    if (!call.isResumed) this.#hold(call.thread)
    if (call.name === 'mmap') return { ...call, mappedFile: this.#watch(call) }
    if (call.isResumed || this.#files.size === 0 || !this.#isCrashPoint(call)) return call
    return { ...call, snapshot: this.takeSnapshot() }
  }

  close(): void {
    clearInterval(this.#timer)
    for (const { descriptor } of this.#files.values()) fs.closeSync(descriptor)
    this.#files.clear()
  }

  #hold(thread: number): void {
    if (this.#held.has(thread) && this.#files.size > 0)
      this.blindSpot ??=
        'the store must be stopped to read its mapped files, but another process continued it. ' +
        'Start it without job control, and with setpriv instead of su or sudo'
    this.#held.add(thread)
  }

  /** SIGCONT also cancels the stops of other threads, so wait until the trace has shown the calls of all. */
  #continueProcessOf(thread: number): void {
    const threads = listThreads(thread)
    for (const other of threads) this.#siblings.set(other, threads)
    if (threads.some((other) => !this.#stopped.has(other) && isAlive(other))) return
    for (const other of threads) {
      this.#stopped.delete(other)
      this.#held.delete(other)
    }
    sendSignal(thread, 'SIGCONT')
  }

  #isCrashPoint(call: TracedCall): boolean {
    if (syscallEffects.get(call.name) !== 'write') return true
    return this.#isData(call.args[0]) || this.#options.isAcknowledgement(call)
  }

  #isData(descriptor: string | undefined): boolean {
    const { layout, volatileFiles } = this.#options
    const names = layout.toInner(parseDescriptorPath(descriptor) ?? '')?.split('/')
    return names !== undefined && !names.some((name) => volatileFiles.includes(name))
  }

  /** Returns the key of the file that `call` has mapped, if it needs snapshots. */
  #watch(call: TracedCall): string | undefined {
    const { thread, args, result } = call
    if (!result?.startsWith('0x') || !isWritableMapping(call) || !this.#isData(args[4])) return undefined
    const path = `/proc/${thread}/fd/${parseTracedNumber(args[4])}`
    try {
      const { dev, ino } = fs.statSync(path, { bigint: true })
      const key = `${dev} ${ino}`
      const inner = this.#options.layout.toInner(parseDescriptorPath(args[4]) ?? '') as string
      if (!this.#files.has(key))
        this.#files.set(key, {
          descriptor: fs.openSync(path, 'r'),
          path: inner,
          content: new Content(),
          state: 'unnamed',
        })
      return key
    } catch (cause) {
      const { code, message } = cause as NodeJS.ErrnoException
      // ENOENT means that the process was killed before it could use the mapping.
      if (code !== 'ENOENT') this.blindSpot ??= `a mapped file cannot be read (${message})`
      return undefined
    }
  }

  /** Other threads may still be running, so read until two passes agree. The files then had that state at once. */
  takeSnapshot(): Map<string, Content> {
    const deadline = performance.now() + 1000 * callTimeoutSeconds()
    while (this.blindSpot === undefined && this.#refreshAll())
      if (performance.now() > deadline) this.blindSpot = 'a mapped file never stops changing'
    return new Map(Array.from(this.#files, ([key, { content }]) => [key, content]))
  }

  /** Returns whether any file has changed. */
  #refreshAll(): boolean {
    const budget = new Budget()
    try {
      return Array.from(this.#files.values(), (file) => refresh(file, budget)).includes(true)
    } catch (error) {
      if (!(error instanceof TooLargeError)) throw error
      // The store is stopped, and would stay so if its trace were no longer read.
      this.blindSpot = error.message
      return false
    }
  }
}

/**
 * Reads a file again, and returns whether it has changed. Its versions share their unchanged blocks.
 *
 * A file is read only once more after its deletion. A store that maps each new log and table would otherwise make
 * every snapshot read all that it has ever written.
 */
function refresh(file: WatchedFile, budget: Budget): boolean {
  const { descriptor, content: before, state } = file
  if (state === 'deleted') return false
  const { size, nlink } = fs.fstatSync(descriptor)
  file.state = nlink > 0 ? 'named' : state === 'named' ? 'deleted' : 'unnamed'
  if (size !== before.size) file.content = before.resize(size)
  const unvisited = new Map(file.content.blocks())
  for (const [offset, bytes] of readBlocks(descriptor, file.path, budget)) {
    // biome-ignore lint/nursery/noJsRestrictedProperties: Both are too large for the heap.
    if (!unvisited.get(offset)?.equals(bytes)) file.content = file.content.write(offset, bytes)
    unvisited.delete(offset)
  }
  for (const offset of unvisited.keys()) file.content = file.content.write(offset, Buffer.alloc(blockBytes))
  return file.content !== before
}

function listThreads(thread: number): number[] {
  try {
    return fs.readdirSync(`/proc/${thread}/task`).map(Number)
  } catch {
    // The process was killed.
    return [thread]
  }
}

const isAlive = (thread: number): boolean => /^State:\s+[^\sZX]/m.test(readProcessFile(thread, 'status'))
