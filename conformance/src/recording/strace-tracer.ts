/** Runs a history in a child process under strace. */
import { dirname } from 'node:path'
import type { Adapter } from '../core/adapter.ts'
import { Layout } from '../trace/layout.ts'
import { MappedFileWatcher, stopForSnapshots } from '../trace/mapped-files.ts'
import type { Recorder } from '../trace/recorder.ts'
import { delaySyncs, fileCalls, isRefusedRing, refuseRings, straceCommand } from '../trace/strace.ts'
import { CallReader, parseDescriptorPath, parseTracedBytes, type TracedCall } from '../trace/traced-call.ts'
import type { ChildMessage, Finished, RunRequest } from './child.ts'
import { ReplyOrder } from './reply-order.ts'
import { messageSink, StorageProcess } from './storage-process.ts'
import type { StoreSyscall } from './store-syscalls.ts'
import type { Target } from './target.ts'
import type { TraceListener } from './trace-listener.ts'

/** The calls that strace counts and shows: all, those on the store's files, or those on one path. */
export const scopes = ['all', 'store', 'path'] as const

export type Scope = (typeof scopes)[number]

interface Position {
  /** The position of a call among its thread's calls of that name, by which strace selects it. */
  readonly ordinal: number
  /** Whether another thread reached the same ordinal earlier, and would take the fault first. */
  readonly isShadowed: boolean
}

/** Changes to the command line of strace. */
export interface StraceOptions {
  /** Returns extra arguments. */
  args(root: string): readonly string[]
  /** Those of the `queryCalls` that strace must show. Each costs time, and a runtime makes thousands as it starts. */
  readonly queries: readonly string[]
  /** Whether strace delays the syncs, as it does without any options. */
  readonly delaysSyncs?: boolean
}

/**
 * How long strace delays each sync. If a store does not wait for its sync, this gives the child time to
 * report the premature acknowledgement first. The delay is short enough to apply to every sync of a long
 * history.
 */
const syncDelayMs = 2
/** The URLs of the adapters whose store has mapped a file for writing. */
const mappingAdapters = new Set<string>()

export class StraceTracer {
  readonly kind = 'strace'
  /** How to aim a fault at each call. */
  readonly positions: Map<StoreSyscall, Readonly<Record<Scope, Position>>> = new Map()
  /** The store's paths that any call has named. */
  readonly paths: Set<string> = new Set()
  /** Why the trace is unreliable, if it is. */
  blindSpot: string | undefined
  /** Whether the store has mapped a file that was not watched. Later runs without a fault will watch it. */
  hasMissedMapping = false
  /** Whether a fault hit something other than the store's files or had a side effect, which voids the run. */
  hasMisfired = false
  /** Whether the store syncs in a way that a trace filtered by path would miss. */
  hasPathlessSync = false
  wasRefusedRing = false
  readonly #adapter: Adapter
  readonly #recorder: Recorder<unknown>
  readonly #listener: TraceListener
  readonly #order = new ReplyOrder((call) => this.#onCall(call))
  readonly #ordinals = new Map<string, number>()

  constructor(adapter: Adapter, recorder: Recorder<unknown>, listener: TraceListener) {
    this.#adapter = adapter
    this.#recorder = recorder
    this.#listener = listener
  }

  async run(target: Target, request: RunRequest, options: StraceOptions | undefined): Promise<void> {
    const root = dirname(request.directory)
    const isFaulted = request.hasExternalFaults === true
    // strace cannot both stop at every call and fail one of them.
    const watcher = mappingAdapters.has(target.adapterUrl) && !isFaulted ? this.#watch(root) : undefined
    const delays = !options || options.delaysSyncs ? delaySyncs(syncDelayMs) : []
    const extra = [...refuseRings, ...(watcher ? stopForSnapshots : delays), ...(options?.args(root) ?? [])]
    // Node's stdio pipes are sockets, which strace cannot open by path, so go through `cat`.
    const wrapper = straceCommand([...fileCalls, ...(options?.queries ?? [])], '|exec cat >&4', extra)
    const process = StorageProcess.acquire(target, { wrapper })
    process.send(request)
    const finished = await this.#read(process, watcher ?? new CallReader(), isFaulted)
      .catch((error) => process.abort(error))
      .finally(() => watcher?.close())
    // Nothing would send SIGCONT to a watched process while it is idle, and the ordinals by which strace selects a
    // call count from the start of the process.
    if (finished && (watcher || options)) process.kill()
    else if (finished) process.release(finished)
    this.hasMissedMapping = this.#recorder.replayer.mappedPath !== undefined && watcher === undefined
    if (this.hasMissedMapping && !isFaulted) mappingAdapters.add(target.adapterUrl)
    this.blindSpot ??= this.hasMissedMapping ? 'the store writes through mmap' : watcher?.blindSpot
  }

  #watch(root: string): MappedFileWatcher {
    return new MappedFileWatcher({
      layout: new Layout(root),
      volatileFiles: this.#adapter.volatileFiles ?? [],
      isAcknowledgement: (call) => isMessage(call) || this.#order.isReply(call),
    })
  }

  /** Reads the trace of one history. Returns `undefined` if the process has ended. */
  async #read(
    process: StorageProcess,
    reader: Pick<CallReader, 'parse'>,
    isFaulted: boolean,
  ): Promise<Finished | undefined> {
    const [order, listener] = [this.#order, this.#listener]
    let isLoading = true
    for (let line = await process.readLine(); line !== undefined; line = await process.readLine()) {
      // Node.js starts slowly under strace, and the store is not to blame for that.
      if (isLoading) process.noteProgress()
      const call = reader.parse(line)
      if (call === undefined) continue
      order.addCall(call)
      const message = messageIn(call)
      if (message === undefined) continue
      isLoading = false
      process.noteProgress()
      this.hasMisfired ||= message.kind === 'misfired'
      order.addMessage(message, () => listener.onMessage(message))
      if (message.kind === 'pausing') process.answer(listener.isLongEnough(message.stepCount))
      if (message.kind !== 'finished') continue
      if (!isFaulted) return message
      process.kill()
    }
    order.flush()
    const exit = await process.exited
    // strace gives up if a process is killed just as it stops. The store is not to blame for that.
    if (exit.description.includes('strace: ptrace(')) this.blindSpot = `the trace ${exit.description}`
    else if (!isFaulted || exit.cause !== 'kill') listener.onExit(exit)
    return undefined
  }

  #onCall(call: TracedCall): void {
    const { name, result } = call
    if (isMessage(call)) {
      if (call.snapshot !== undefined) this.#recorder.applySnapshot(call.snapshot)
      if (result !== undefined) for (const scope of ['all', 'store']) this.#count(call, scope)
      return
    }
    if (isRefusedRing(call)) {
      this.wasRefusedRing = true
      return
    }
    const syscall = this.#listener.onCall(call)
    if (result === undefined) return
    this.hasPathlessSync ||= ['sync', 'syncfs', 'msync'].includes(name)
    if (syscall !== undefined) {
      this.paths.add(syscall.path)
      this.positions.set(syscall, {
        all: this.#count(call, 'all'),
        store: this.#count(call, 'store'),
        path: this.#count(call, `/${syscall.path}`),
      })
    } else if (result.endsWith('(INJECTED)') || result.includes('EFBIG')) this.hasMisfired = true
    else this.#count(call, 'all')
  }

  #count({ name, thread }: TracedCall, scope: string): Position {
    const key = `${name} ${scope}`
    const ordinal = (this.#ordinals.get(`${thread} ${key}`) ?? 0) + 1
    const highest = this.#ordinals.get(key) ?? 0
    this.#ordinals.set(`${thread} ${key}`, ordinal).set(key, Math.max(highest, ordinal))
    return { ordinal, isShadowed: ordinal <= highest }
  }
}

const isMessage = ({ name, args }: TracedCall): boolean =>
  name === 'writev' && parseDescriptorPath(args[0]) === messageSink

/** Returns the child's message, if the call has delivered one. See `child.ts`. */
const messageIn = (call: TracedCall): ChildMessage | undefined =>
  isMessage(call) && Number(call.result) > 0
    ? JSON.parse(parseTracedBytes(call.args[1]).toString())
    : undefined
