/** Records the system calls of a history, and pairs each crash point with the oracle at that moment. */

import { dirname, join } from 'node:path'
import { Directory, DiskState, rootInode } from 'holdfast/internal/disk'
import { type Adapter, loadAdapter, loadSubject } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'
import { formatModelCall } from '../core/format-events.ts'
import { IncompleteError, NeedsStraceError } from '../core/incomplete-error.ts'
import { type Event, Oracle } from '../core/oracle.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { recordedRoot } from '../intercept/system-calls.ts'
import { loadDisk, saveDisk, storeName } from '../trace/disk-image.ts'
import { Layout } from '../trace/layout.ts'
import { MappedFileWatcher, stopForSnapshots } from '../trace/mapped-files.ts'
import { type CrashPoint, Recorder } from '../trace/recorder.ts'
import {
  delaySyncs,
  fileCalls,
  isRefusedRing,
  queryCalls,
  refuseRings,
  straceCommand,
} from '../trace/strace.ts'
import { syscallEffects } from '../trace/syscall-replayer.ts'
import {
  bytesOfWrite,
  type CallAddress,
  CallReader,
  parseDescriptorPath,
  parseTracedBytes,
  type TracedCall,
} from '../trace/traced-call.ts'
import type { ChildMessage, RunRequest } from './child.ts'
import type { Sample } from './crash-states.ts'
import { isOpening } from './diagnose.ts'
import type { Target } from './fault-mode.ts'
import { ReplyOrder } from './reply-order.ts'
import { isEvent, messageSink, runInChild, StorageProcess, toExitEvent } from './storage-process.ts'

interface Promises {
  readonly recording: Recording
  readonly oracle: Oracle
  /** The position of the latest step. */
  readonly at: number
}

export type StorePoint = CrashPoint<Promises>

/** A history and the state from which it starts. */
export interface Scenario extends Pick<RunRequest, 'steps' | 'start'> {
  readonly target: Target
  readonly from: number
  readonly disk: DiskState
  readonly oracle: Oracle
  /** The earlier crash, with the steps and fault parameters that reproduce it. */
  readonly origin?: Sample<StorePoint> & {
    readonly crash: string
    readonly steps: readonly StepChoices[]
    readonly faultParams: readonly number[]
  }
}

/** The calls that strace counts and shows: all, those on the store's files, or those on one path. */
export const scopes = ['all', 'store', 'path'] as const

export type Scope = (typeof scopes)[number]

interface Position {
  /** The position of a call among its thread's calls of that name, by which strace selects it. */
  readonly ordinal: number
  /** Whether another thread reached the same ordinal earlier, and would take the fault first. */
  readonly isShadowed: boolean
}

/** A system call on one of the store's files. */
export interface StoreSyscall {
  readonly name: string
  readonly path: string
  readonly phase: string
  readonly at: number
  /** Approximates the place in the store's code, using the step's previous change to the file as context. */
  readonly site: string
  /** Its position among the calls of this name on this path, by all threads. */
  readonly nth: number
  /**
   * Whether the store may be using this call to discover its files while it opens. Such a call is a directory
   * listing, or a query by name such as `stat`.
   */
  readonly isProbe: boolean
  /** How the `node` recorder selects it. */
  readonly address: CallAddress | undefined
  /** How strace selects it. */
  readonly positions: Readonly<Record<Scope, Position>>
  /** For a sync, returns the disk that its failure leaves. */
  readonly fail: (() => DiskState) | undefined
  /** Whether the call leaves the files unchanged. */
  readonly isPassive: boolean
  /** The number of crash points that precede it. */
  readonly pointsBefore: number
  /** For a write, its range in the file. */
  readonly written: { readonly from: number; readonly to: number } | undefined
}

export interface Tampering {
  /** Returns extra arguments for strace. */
  strace?(root: string): readonly string[]
  /** Those of the `queryCalls` that strace must show. Each costs time, and a runtime makes thousands as it starts. */
  readonly queries?: readonly string[]
  readonly request?: Partial<RunRequest>
  /** The run of the same history without the fault. */
  readonly baseline?: Recording
  /** Whether strace delays the syncs, as it does without any tampering. */
  readonly delaysSyncs?: boolean
  /** Decides from the calls so far whether to skip to the last step. The store waits for the answer. */
  readonly isLongEnough?: (syscalls: readonly StoreSyscall[]) => boolean
}

export async function newScenario(target: Target, steps: readonly StepChoices[]): Promise<Scenario> {
  const { needsDirectory } = await loadAdapter(target.adapterUrl)
  const empty = DiskState.empty()
  const disk = needsDirectory
    ? empty.create(rootInode, storeName, new Directory(), '').flush(() => true)
    : empty
  return {
    target,
    steps,
    from: 0,
    disk,
    oracle: new Oracle(await loadSubject(target.kind, target.adapterUrl)),
  }
}

/**
 * Whether a store can sync a directory. On Windows it cannot, so the tests there assume that NTFS makes every
 * change to a directory durable by itself.
 */
export const canSyncDirectories: boolean = process.platform !== 'win32'

const maxAttempts = 3
const stepsPerPause = 100
/**
 * How long strace delays each sync. If a store does not wait for its sync, this gives the child time to
 * report the premature acknowledgement first. The delay is short enough to apply to every sync of a long
 * history.
 */
const syncDelayMs = 2
/** The URLs of the adapters whose store has mapped a file for writing. */
const mappingAdapters = new Set<string>()

export class Recording {
  /** Without the steps that were skipped. */
  scenario: Scenario
  readonly oracle: Oracle
  readonly recorder: Recorder<Promises>
  readonly syscalls: StoreSyscall[] = []
  /** The store's paths that any call has named. */
  readonly paths: Set<string> = new Set()
  /** The calls that met an injected fault. */
  readonly faults: StoreSyscall[] = []
  /** The events of the finished run. */
  events: readonly Event[] = []
  /** The files that the run left behind. */
  files: DiskState = DiskState.empty()
  /** Why the crash points are unreliable, if they are. */
  blindSpot: string | undefined
  /** Whether a fault hit something other than the store's files or had a side effect, which voids the run. */
  hasMisfired = false
  /** Whether the step that met the first fault ended as if nothing had happened. */
  hasIgnoredFault: boolean | undefined
  /** Whether the store syncs in a way that a trace filtered by path would miss. */
  hasPathlessSync = false
  /** The paths in the addresses of its calls, in the order of their first use. */
  readonly addressedPaths: Set<string> = new Set()
  /** What the store does that the `node` recorder cannot see, as a phrase that completes "the store ...". */
  unseenActivity: string | undefined
  readonly #adapter: Adapter
  readonly #tampering: Tampering | undefined
  readonly #order = new ReplyOrder((call) => this.#onSyscall(call))
  readonly #watcher: MappedFileWatcher | undefined
  readonly #ordinals = new Map<string, number>()
  readonly #previousChanges = new Map<string, string>()
  #at: number
  /** Until the store begins to open, its process only loads code. */
  #hasBegun = false
  #isClosing = false
  #wasRefusedRing = false
  /** The disk at which the history of a faulted run ended, if its process has lived on. */
  #endDisk: DiskState | undefined

  /** @throws {IncompleteError} If the calls do not explain the store's files, although they should be complete. */
  static async of(scenario: Scenario, tampering?: Tampering): Promise<Recording> {
    // Try again, because strace reports no result for a call that a kill interrupts on a background thread.
    for (let attempt = 1; ; attempt++) {
      const recording = await Recording.attempt(scenario, tampering)
      if (recording.#hasMissedMapping && !tampering?.request) {
        mappingAdapters.add(scenario.target.adapterUrl)
        return await Recording.of(scenario, tampering)
      }
      if (await recording.#needsRing())
        throw new IncompleteError('the store uses io_uring, which the trace cannot follow')
      const { blindSpot, unseenActivity } = recording
      const isInNode = scenario.target.recorder === 'node'
      if (unseenActivity && scenario.target.fallsBackToStrace)
        throw new NeedsStraceError(`the store ${unseenActivity}`)
      // To aim a fault, strace may leave calls out.
      if (!blindSpot || recording.oracle.violation || (tampering?.request && !isInNode)) return recording
      if (attempt < maxAttempts) continue
      if (!isInNode) throw new IncompleteError(blindSpot)
      throw new NeedsStraceError(unseenActivity ? `the store ${unseenActivity}, and ${blindSpot}` : blindSpot)
    }
  }

  /** Records once, and accepts a trace with a {@link blindSpot}. */
  static async attempt(scenario: Scenario, tampering?: Tampering): Promise<Recording> {
    const adapter = await loadAdapter(scenario.target.adapterUrl)
    return await withScratchDirectory(async (root) => {
      saveDisk(scenario.disk, root)
      const recording = new Recording(scenario, adapter, root, tampering)
      if (scenario.target.recorder === 'node') await recording.#runInNode(root)
      else await recording.#runUnderStrace(root).finally(() => recording.#watcher?.close())
      recording.events = recording.oracle.events
      recording.files = loadDisk(root, adapter.volatileFiles)
      recording.blindSpot ??= recording.#hasMissedMapping
        ? 'the store writes through mmap'
        : (recording.#watcher?.blindSpot ?? recording.recorder.findBlindSpot(recording.files))
      return recording
    })
  }

  private constructor(scenario: Scenario, adapter: Adapter, root: string, tampering: Tampering | undefined) {
    const { disk, oracle, from, origin } = scenario
    this.scenario = scenario
    this.oracle = oracle.copy()
    this.#adapter = adapter
    this.#tampering = tampering
    this.#at = from - 1
    const promises = () => ({ recording: this, oracle: this.oracle.copy(), at: this.#at })
    const isInNode = scenario.target.recorder === 'node'
    this.recorder = new Recorder(
      {
        root: isInNode ? recordedRoot : root,
        disk,
        volatileFiles: adapter.volatileFiles ?? [],
        workingDirectory: process.cwd(),
        syncsNames: !canSyncDirectories,
      },
      promises,
      origin?.point,
    )
    this.recorder.roles.baseline = tampering?.baseline?.recorder.roles
    // strace cannot both stop at every call and fail one of them.
    if (!isInNode && mappingAdapters.has(scenario.target.adapterUrl) && !tampering?.request)
      this.#watcher = new MappedFileWatcher({
        layout: new Layout(root),
        volatileFiles: adapter.volatileFiles ?? [],
        isAcknowledgement: (call) => isMessage(call) || this.#order.isReply(call),
      })
  }

  /** The run on a new store and without a fault from which this one derives. */
  get root(): Recording {
    return this.scenario.origin?.point.promises.recording ?? this.#tampering?.baseline ?? this
  }

  /** The disk at the end of the history, as the model has it. */
  get disk(): DiskState {
    return this.#endDisk ?? this.recorder.replayer.disk
  }

  get #hasMissedMapping(): boolean {
    return this.recorder.replayer.mappedPath !== undefined && this.#watcher === undefined
  }

  /** The crash points before the step that shows a violation, if one does. */
  get points(): StorePoint[] {
    if (this.blindSpot) return []
    return this.recorder.points.filter(({ promises }) => !this.oracle.violation || promises.at < this.#at)
  }

  #requestFor(root: string): RunRequest {
    const { steps, start, from } = this.scenario
    const directory = join(root, storeName)
    const awaitsWrites = this.#tampering !== undefined
    const pauses = this.#tampering?.isLongEnough && { stepsPerPause }
    return {
      steps,
      start,
      from,
      directory,
      readsRarely: true,
      awaitsWrites,
      ...pauses,
      ...this.#tampering?.request,
    }
  }

  /**
   * Runs the history under the `node` recorder. A history with a fault should end in a crash, but killing and
   * replacing the process each time would be too slow. Instead, the modelled disk is saved in `#endDisk` when
   * the history ends, and the store is closed normally. The calls of that close are replayed only so that the
   * model can be compared with the real files.
   */
  async #runInNode(root: string): Promise<void> {
    const isFaulted = this.#tampering?.request !== undefined
    const process = StorageProcess.acquire(this.scenario.target, { role: isFaulted ? 'faults' : 'recording' })
    process.send(this.#requestFor(root))
    for (let line = await process.readLine(); line !== undefined; line = await process.readLine()) {
      const message = JSON.parse(line) as ChildMessage
      this.#answerPause(process, message)
      if (message.kind === 'called') this.#onInterceptedCall(message)
      else if (message.kind === 'closing' && isFaulted) this.#endDisk = this.disk
      else if (message.kind === 'finished') return this.#mayReuseProcess ? process.release() : process.kill()
      else if (this.#endDisk === undefined) this.#onMessage(message)
    }
    const exit = await process.exited
    if (this.#endDisk === undefined) this.#onEvent(toExitEvent(exit))
  }

  /**
   * Whether the child process can return to the pool. It cannot if the run missed its fault, because the
   * cause may be state that an earlier fault left in the process. Nor can it after a history with pauses (see
   * `stepsPerPause`): if that history failed, the answer to a pause may still be unread on standard input.
   */
  get #mayReuseProcess(): boolean {
    return this.#tampering?.request ? this.faults.length > 0 : !this.#tampering?.isLongEnough
  }

  #answerPause(process: StorageProcess, message: ChildMessage): void {
    const isLongEnough = this.#tampering?.isLongEnough
    if (!isLongEnough || message.kind !== 'started' || (message.at + 1) % stepsPerPause !== 0) return
    const skips = isLongEnough(this.syscalls)
    process.send(skips)
    const { steps } = this.scenario
    if (skips)
      this.scenario = { ...this.scenario, steps: [...steps.slice(0, message.at + 1), ...steps.slice(-1)] }
  }

  #onInterceptedCall({ call, data }: Extract<ChildMessage, { kind: 'called' }>): void {
    const complete = data === undefined ? call : { ...call, data: Buffer.from(data, 'base64') }
    if (call.address !== undefined) this.addressedPaths.add(call.address.path)
    if (this.#endDisk === undefined) this.#onSyscall(complete)
    else Array.from(this.recorder.replayer.apply(complete))
  }

  async #runUnderStrace(root: string): Promise<void> {
    const faults = this.#tampering?.request
    const delays = !this.#tampering || this.#tampering.delaysSyncs ? delaySyncs(syncDelayMs) : []
    const pauses = this.#watcher ? stopForSnapshots : delays
    const extra = [...refuseRings, ...pauses, ...(this.#tampering?.strace?.(root) ?? [])]
    const calls = [...fileCalls, ...(this.#tampering?.queries ?? [])]
    // Node's stdio pipes are sockets, which strace cannot open by path, so go through `cat`.
    const wrapper = straceCommand(calls, '|exec cat >&4', extra)
    const process = StorageProcess.acquire(this.scenario.target, { wrapper })
    const reader = this.#watcher ?? new CallReader()
    const order = this.#order
    process.send(this.#requestFor(root))
    for (let line = await process.readLine(); line !== undefined; line = await process.readLine()) {
      const call = reader.parse(line)
      if (call === undefined) continue
      order.addCall(call)
      const message = messageIn(call)
      if (message === undefined) continue
      order.addMessage(message, () => this.#onMessage(message))
      this.#answerPause(process, message)
      if (message.kind !== 'finished') continue
      // Only a process without a watcher or tampering is reused. Nothing would send SIGCONT to a watched
      // process while it is idle, and the ordinals by which strace selects a call count from the start of the
      // process.
      if (faults === undefined) return this.#watcher || this.#tampering ? process.kill() : process.release()
      process.kill()
    }
    order.flush()
    const { cause, description } = await process.exited
    // strace gives up if a process is killed just as it stops. The store is not to blame for that.
    if (description.includes('strace: ptrace(')) this.blindSpot = `the trace ${description}`
    else if (faults === undefined || cause !== 'kill') this.#onEvent(toExitEvent({ cause, description }))
  }

  /** Checks whether the store failed only because the trace refuses io_uring. */
  async #needsRing(): Promise<boolean> {
    const { target, steps, origin } = this.scenario
    if (!this.#wasRefusedRing || origin !== undefined || this.#tampering?.request) return false
    if (this.oracle.violation === undefined || this.oracle.acknowledged > 0) return false
    return (await runInChild(target, steps, true)).oracle.violation === undefined
  }

  #onMessage(message: ChildMessage): void {
    this.#hasBegun ||= message.kind === 'opening'
    if (this.faults.length > 0 && ['threw', 'ended', 'opened'].includes(message.kind))
      this.hasIgnoredFault ??= message.kind !== 'threw'
    if (message.kind === 'closing') this.#startClosing()
    else if (message.kind === 'opening') this.recorder.endClose()
    // Holdfast's `FileSystem` does all I/O through `node:fs`. Its addon only takes locks.
    else if (message.kind === 'unseen' && !this.#adapter.acceptsFileSystem)
      this.unseenActivity = message.activity
    else if (message.kind === 'misfired') this.hasMisfired = true
    else if (isEvent(message)) this.#onEvent(message)
  }

  /** A faulted run ends in a crash, so it cannot reach the calls of the final close. */
  #startClosing(): void {
    this.#isClosing = true
    this.recorder.startClose()
    this.recorder.phase = 'reopen'
    this.recorder.mark('call', 'close')
  }

  #onSyscall(call: TracedCall): void {
    const { name, result } = call
    if (isMessage(call)) {
      if (call.snapshot !== undefined) this.recorder.applySnapshot(call.snapshot)
      if (result !== undefined) for (const scope of ['all', 'store']) this.#count(call, scope)
      return
    }
    if (isRefusedRing(call)) {
      this.#wasRefusedRing = true
      return
    }
    const pointsBefore = this.recorder.points.length
    const path = this.#hasBegun ? this.recorder.apply(call) : undefined
    if (result === undefined) return
    this.hasPathlessSync ||= ['sync', 'syncfs', 'msync'].includes(name)
    if (path !== undefined) this.#onStoreSyscall(call, path, result, pointsBefore)
    else if (result.endsWith('(INJECTED)') || result.includes('EFBIG')) this.hasMisfired = true
    else this.#count(call, 'all')
  }

  #onStoreSyscall(call: TracedCall, path: string, result: string, pointsBefore: number): void {
    const { name, address, args } = call
    const { phase, replayer, roles } = this.recorder
    const effect = syscallEffects.get(name)
    const isPassive =
      !/write|sync|resize|allocate|re(move|name)|link|make/.test(`${effect}`) &&
      !(effect === 'open' && /O_CREAT/.test(`${args}`))
    this.paths.add(path)
    const isQuery = queryCalls.includes(name)
    const countIn = (span: unknown) => this.#count({ ...call, thread: 0 }, `${span} ${path}`).ordinal
    const isByName = isQuery && args.some((argument) => argument.startsWith('"\\x'))
    const isProbe = isOpening(phase) && (name === 'getdents64' || (isByName && path !== storeName))
    const context =
      effect === 'sync'
        ? this.#previousChanges.get(path)
        : isProbe
          ? Math.min(countIn(this.#at), 3)
          : isPassive
    if (!isPassive) this.#previousChanges.set(path, name)
    if (!isPassive && /open|re(move|name)|link|make/.test(`${effect}`))
      this.#previousChanges.set(dirname(path), name)
    const { lastWriteEnd: to } = replayer
    const syscall = {
      name,
      path,
      phase,
      isPassive,
      at: this.#at,
      nth: countIn('run'),
      isProbe,
      address,
      positions: {
        all: this.#count(call, 'all'),
        store: this.#count(call, 'store'),
        path: this.#count(call, `/${path}`),
      },
      get site() {
        return `${phase.replace('reopen', 'recovery')}: ${name} ${roles.ofPath(path)} ${context}`
      },
      pointsBefore,
      fail: effect === 'sync' ? replayer.failLastSync : undefined,
      written: effect === 'write' && Number(result) > 1 ? { from: to - Number(result), to } : undefined,
    }
    const isReading = isQuery || effect === 'read' || (effect === 'open' && /O_RDONLY/.test(`${args}`))
    // Inject no error into a read or query that finds nothing. A store that wrongly treats every error as
    // "nothing there" would get the right answer at such a call, and so would pass.
    const isEmpty = result.startsWith('-1 ENOENT') || (result === '0' && /read|getdents/.test(name))
    const isSpared = isReading && (isEmpty || this.#adapter.ignoresReadErrors)
    if (!this.#isClosing && !isSpared) this.syscalls.push(syscall)
    const { sizeLimit, fault } = this.#tampering?.request ?? {}
    const isShort = effect === 'write' && (sizeLimit ?? fault) && Number(result) < bytesOfWrite(call).length
    const [, code] = /^-1 (EFBIG|\w+(?=.*INJECTED))/.exec(result) ?? []
    if (!isShort && code === undefined) return
    const text = `${name} ${path} ${code ? `fails with ${code}` : 'is cut short'}`
    this.faults.push(syscall)
    this.recorder.mark('fault', text, path)
    this.#onEvent({ kind: 'faulted', text })
  }

  #count({ name, thread }: TracedCall, scope: string): Position {
    const key = `${name} ${scope}`
    const ordinal = (this.#ordinals.get(`${thread} ${key}`) ?? 0) + 1
    const highest = this.#ordinals.get(key) ?? 0
    this.#ordinals.set(`${thread} ${key}`, ordinal).set(key, Math.max(highest, ordinal))
    return { ordinal, isShadowed: ordinal <= highest }
  }

  /** Whether a power failure can undo what the store has just recovered, and its adapter allows that. */
  #mayLoseRecovery(): boolean {
    if (this.#adapter.syncsOnOpen) return false
    const { disk } = this.recorder.replayer
    const certain = disk.complete(new Map(), this.scenario.target.fileSystem ?? 'posix')
    return disk.pending().some(({ number }) => certain.get(number) !== 'whole')
  }

  #onEvent(event: Event): void {
    const { oracle, recorder } = this
    const isFaulted = this.faults.length > 0
    // After an I/O error, a store may exit or refuse to work until it is restarted. It must not hang.
    if (oracle.violation || (isFaulted && event.kind === 'unusable' && !event.facts?.isHang)) return
    const { acknowledged } = oracle
    const hasHung = 'result' in event && 'threw' in event.result && event.result.facts?.isHang
    // The child cannot see injected errors and marks every call as faulted. Use the trace instead.
    if ('isFaulted' in event) oracle.record({ ...event, isFaulted: isFaulted && !hasHung })
    else oracle.record(event.kind === 'opened' ? { ...event, isUnsynced: this.#mayLoseRecovery() } : event)
    if (event.kind === 'started') {
      const { kind, call } = event.action
      // The crash that ends a faulted run is not a step of its history.
      if (kind === 'crash' && this.#tampering?.request) return
      this.#at = event.at
      if (kind === 'wait' || kind === 'tick') return
      // An adapter without `simulateCrash` closes its store instead.
      if (kind !== 'call') recorder.startClose()
      this.#previousChanges.clear()
      recorder.phase = (call as { kind?: string } | undefined)?.kind ?? (kind === 'crash' ? 'recovery' : kind)
      recorder.mark('call', formatModelCall(call ?? kind).slice(0, 200))
    } else if (event.kind === 'opened') {
      recorder.addPoint('opened', true)
    } else if (event.kind === 'part-durable') {
      // No mark, because a diagnosis would take the writes of the other calls for acknowledged ones.
      recorder.addPoint('partly acknowledged', true)
    } else if (oracle.acknowledged > acknowledged || event.kind === 'closed') {
      recorder.mark('acknowledgement', event.kind === 'closed' ? 'closed' : 'acknowledged')
      recorder.addPoint('acknowledged', true)
    }
  }
}

const isMessage = ({ name, args }: TracedCall): boolean =>
  name === 'writev' && parseDescriptorPath(args[0]) === messageSink

/** Returns the child's message, if the call has delivered one. See `child.ts`. */
const messageIn = (call: TracedCall): ChildMessage | undefined =>
  isMessage(call) && Number(call.result) > 0
    ? JSON.parse(parseTracedBytes(call.args[1]).toString())
    : undefined
