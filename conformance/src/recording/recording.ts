/** Records the system calls of a history, and pairs each crash point with the oracle at that moment. */

import { join } from 'node:path'
import { Directory, DiskState, rootInode } from 'holdfast/internal/disk'
import { type Adapter, loadAdapter, loadSubject } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'
import { IncompleteError, NeedsStraceError, TooLargeError } from '../core/incomplete-error.ts'
import { type Event, isHang, Oracle } from '../core/oracle.ts'
import { asJob } from '../core/parallel.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { formatModelCall } from '../core/trace-steps.ts'
import { recordedRoot } from '../intercept/system-calls.ts'
import type { Sample } from '../trace/crash-states.ts'
import { loadDisk, saveDisk, storeName } from '../trace/disk-image.ts'
import { Layout } from '../trace/layout.ts'
import { type CrashPoint, Recorder } from '../trace/recorder.ts'
import { type FileOperation, syscallEffects } from '../trace/syscall-replayer.ts'
import { bytesOfWrite, type TracedCall } from '../trace/traced-call.ts'
import { OutsideEffects } from '../workload/outside-effects.ts'
import type { ChildMessage, RunRequest } from './child.ts'
import type { Leftover } from './leftovers.ts'
import { NodeTracer } from './node-tracer.ts'
import { isEvent, runInChild, toExitEvent } from './storage-process.ts'
import { type StoreSyscall, SyscallDescriber } from './store-syscalls.ts'
import { type StraceOptions, StraceTracer } from './strace-tracer.ts'
import type { Target } from './target.ts'

interface Promises {
  readonly recording: Recording
  readonly oracle: Oracle
  /** The position of the latest step. */
  readonly at: number
  /** Whether the store has acknowledged a write since it was opened, and has not begun to close. */
  readonly hasNewData: boolean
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
    /** See `missed-syncs.ts`. After a power failure, none of these changes is still unsynced. */
    readonly missedSyncs: ReadonlySet<number>
    readonly steps: readonly StepChoices[]
    readonly faultParams: readonly number[]
  }
}

export interface Tampering {
  readonly strace?: StraceOptions
  /** Injects a fault. */
  readonly request?: Partial<RunRequest>
  /** The run of the same history without the fault. */
  readonly baseline?: Recording
  /** After every so many steps, decides whether to skip to the last step. The store waits for the answer. */
  readonly pauses?: {
    readonly stepsPerPause: number
    isLongEnough(recording: Recording, stepCount: number): boolean
  }
  /** Kills the store at its next call or message. The recording then rejects with the signal's reason. */
  readonly signal?: AbortSignal
}

export async function newScenario(target: Target, steps: readonly StepChoices[]): Promise<Scenario> {
  const { needsDirectory } = await loadAdapter(target.adapterUrl)
  const empty = DiskState.empty()
  const disk = needsDirectory ? empty.create(rootInode, storeName, new Directory()).flush(() => true) : empty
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

export class Recording {
  /** Without the steps that were skipped. */
  scenario: Scenario
  readonly oracle: Oracle
  readonly recorder: Recorder<Promises>
  /** Runs the history, and keeps what only one of the two recorders knows. */
  readonly tracer: NodeTracer | StraceTracer
  /** The calls at which a fault may be injected. */
  readonly syscalls: StoreSyscall[] = []
  /** The calls that met an injected fault. */
  readonly faults: StoreSyscall[] = []
  /**
   * What the store has done to whole files between its first write and its close. That first write does not
   * count, because many stores create their first file only then.
   */
  readonly fileOperations: FileOperation[] = []
  /** The events of the finished run. */
  events: readonly Event[] = []
  /** The files that the run left behind. */
  files: DiskState = DiskState.empty()
  /** Why the crash points are unreliable, if they are. */
  blindSpot: string | undefined
  /** Whether the step that met the first fault ended as if nothing had happened. */
  hasIgnoredFault: boolean | undefined
  /** What the store has left in its process after its close. */
  leftover: Leftover | undefined
  /** What the store has done outside the recorded directory. */
  readonly outside: OutsideEffects
  readonly #adapter: Adapter
  readonly #tampering: Tampering | undefined
  readonly #describer: SyscallDescriber
  #at: number
  #hasNewData = false
  #isTooLarge = false
  /** Until the store begins to open, its process only loads code. */
  #stage: 'loading' | 'running' | 'closing' = 'loading'

  /**
   * @throws {IncompleteError} If the calls do not explain the store's files, although they should be complete.
   * @throws {TooLargeError} If the history is too large to follow.
   */
  static async of(scenario: Scenario, tampering?: Tampering): Promise<Recording> {
    // Try again, because strace reports no result for a call that a kill interrupts on a background thread.
    for (let attempt = 1; ; attempt++) {
      const recording = await Recording.attempt(scenario, tampering)
      const { tracer, blindSpot, oracle } = recording
      if (recording.#isTooLarge) throw new TooLargeError(`${blindSpot}, ${recording.#describeFaults()}`)
      const isReliable = !blindSpot || oracle.violation !== undefined
      if (tracer.kind === 'node') {
        const unseen = tracer.unseenActivity && `the store ${tracer.unseenActivity}`
        if (unseen && scenario.target.fallsBackToStrace) throw new NeedsStraceError(unseen)
        if (isReliable) return recording
        if (attempt === maxAttempts)
          throw new NeedsStraceError(unseen ? `${unseen}, and ${blindSpot}` : blindSpot)
      } else {
        // To aim a fault, strace may leave calls out.
        if (tampering?.request) return recording
        if (tracer.hasMissedMapping) return await Recording.of(scenario, tampering)
        if (tracer.wasRefusedRing && (await recording.#failsOnlyIfTraced()))
          throw new IncompleteError('the store uses io_uring, which the trace cannot follow')
        if (isReliable) return recording
        if (attempt === maxAttempts) throw new IncompleteError(blindSpot)
      }
    }
  }

  /** Records once, and accepts a trace with a {@link blindSpot}. */
  static async attempt(scenario: Scenario, tampering?: Tampering): Promise<Recording> {
    const adapter = await loadAdapter(scenario.target.adapterUrl)
    const record = async (root: string): Promise<Recording> => {
      saveDisk(scenario.disk, root)
      const recording = new Recording(scenario, adapter, root, tampering)
      const { tracer, recorder } = recording
      try {
        await tracer.run(scenario.target, recording.#requestFor(root), tampering?.strace)
        recording.files = loadDisk(root, adapter.volatileFiles)
        recording.blindSpot =
          (tracer.kind === 'strace' ? tracer.blindSpot : undefined) ?? recorder.findBlindSpot(recording.files)
      } catch (error) {
        if (!(error instanceof TooLargeError)) throw error
        recording.blindSpot = error.message
        recording.#isTooLarge = true
      }
      recording.events = recording.oracle.events
      return recording
    }
    return await asJob(() => withScratchDirectory(record))
  }

  private constructor(scenario: Scenario, adapter: Adapter, root: string, tampering: Tampering | undefined) {
    const { disk, oracle, from, origin } = scenario
    this.scenario = scenario
    this.oracle = oracle.copy()
    this.#adapter = adapter
    this.#tampering = tampering
    this.#at = from - 1
    const promises = () => ({
      recording: this,
      oracle: this.oracle.copy(),
      at: this.#at,
      hasNewData: this.#hasNewData,
    })
    const isInNode = scenario.target.recorder === 'node'
    this.recorder = new Recorder(
      {
        root: isInNode ? recordedRoot : root,
        disk,
        volatileFiles: adapter.volatileFiles ?? [],
        workingDirectory: process.cwd(),
        syncsNames: !canSyncDirectories,
        onFileOperation: (operation) => {
          if (this.#hasNewData && this.#stage === 'running') this.fileOperations.push(operation)
        },
      },
      promises,
      origin?.point,
    )
    this.recorder.roles.baseline = tampering?.baseline?.recorder.roles
    this.outside = new OutsideEffects(new Layout(root))
    this.#describer = new SyscallDescriber(this.recorder)
    this.tracer = new (isInNode ? NodeTracer : StraceTracer)(adapter, this.recorder, {
      onCall: (call) => this.#onCall(call),
      onMessage: (message) => this.#onMessage(message),
      onExit: (exit) => this.#onEvent(toExitEvent(exit)),
      isLongEnough: (stepCount) => this.#isLongEnough(stepCount),
      hasFault: () => this.faults.length > 0,
    })
  }

  /** The crash points before the step that shows a violation, if one does. */
  get points(): StorePoint[] {
    if (this.blindSpot) return []
    return this.recorder.points.filter(({ promises }) => !this.oracle.violation || promises.at < this.#at)
  }

  /** A run with a fault waits for each write, and so must the run in which that fault is aimed. */
  get awaitsWrites(): boolean {
    return (this.#tampering?.strace ?? this.#tampering?.request) !== undefined
  }

  #describeFaults(): string {
    const faults = this.events.flatMap((event) =>
      event.kind === 'faulted' || event.kind === 'crashed' ? event.text : [],
    )
    return faults.length === 0
      ? 'without any fault'
      : `with the fault: ${[...new Set(faults)].join(', then ')}`
  }

  #requestFor(root: string): RunRequest {
    const { steps, start, from } = this.scenario
    const directory = join(root, storeName)
    const { request, pauses } = this.#tampering ?? {}
    return {
      steps,
      start,
      from,
      directory,
      readsRarely: true,
      awaitsWrites: this.awaitsWrites,
      stepsPerPause: pauses?.stepsPerPause,
      ...request,
    }
  }

  #isLongEnough(stepCount: number): boolean {
    if (!this.#tampering?.pauses?.isLongEnough(this, stepCount)) return false
    const { steps } = this.scenario
    this.scenario = { ...this.scenario, steps: [...steps.slice(0, stepCount), ...steps.slice(-1)] }
    return true
  }

  /** Checks whether a new store has failed before its first write, although it works without a tracer. */
  async #failsOnlyIfTraced(): Promise<boolean> {
    const { target, steps, origin } = this.scenario
    if (origin !== undefined || this.oracle.violation === undefined || this.oracle.acknowledged > 0)
      return false
    return (await runInChild(target, steps, true)).oracle.violation === undefined
  }

  #onMessage(message: ChildMessage): void {
    this.#tampering?.signal?.throwIfAborted()
    if (this.faults.length > 0 && ['threw', 'ended', 'opened'].includes(message.kind))
      this.hasIgnoredFault ??= message.kind !== 'threw'
    if (message.kind === 'opening') {
      this.#stage = 'running'
      this.recorder.endClose()
    } else if (message.kind === 'closing') {
      this.#stage = 'closing'
    } else if (message.kind === 'finished') {
      this.leftover = message.leftover
      for (const path of message.outsidePaths) this.outside.addData(path)
    } else if (isEvent(message)) this.#onEvent(message)
  }

  #onCall(call: TracedCall): StoreSyscall | undefined {
    this.#tampering?.signal?.throwIfAborted()
    if (this.#stage === 'loading') return undefined
    const pointsBefore = this.recorder.points.length
    const path = this.recorder.apply(call)
    if (path === undefined && this.tracer.kind === 'strace') this.outside.apply(call)
    if (path === undefined || call.result === undefined) return undefined
    const syscall = this.#describer.describe(call, { path, at: this.#at, pointsBefore })
    // Inject no error into a read, a query or a copy that finds nothing. A store that wrongly treats every error as
    // "nothing there" would get the right answer at such a call, and so would pass.
    const isSpared = syscall.isEmpty || (syscall.isReading && this.#adapter.ignoresReadErrors)
    // A faulted run ends in a crash, so it cannot reach the calls of the final close.
    if (this.#stage !== 'closing' && !isSpared) this.syscalls.push(syscall)
    this.#checkForFault(call, syscall)
    return syscall
  }

  #checkForFault(call: TracedCall, syscall: StoreSyscall): void {
    const { name, path, effect } = syscall
    const { sizeLimit, fault } = this.#tampering?.request ?? {}
    const countBytes = (): number =>
      syscallEffects.get(name) === 'copy' ? this.recorder.replayer.lastCopyBytes : bytesOfWrite(call).length
    const requested = effect === 'write' && (sizeLimit ?? fault) ? countBytes() : undefined
    const isShort = requested !== undefined && Number(call.result) < requested
    const [, code] = /^-1 (EFBIG|\w+(?=.*INJECTED))/.exec(`${call.result}`) ?? []
    if (!isShort && code === undefined) return
    const outcome = code ? `fails with ${code}` : `is cut short after ${call.result} of ${requested} bytes`
    const text = `${name} ${path} ${outcome}`
    this.faults.push(syscall)
    this.recorder.markFault(text, path)
    this.#onEvent({ kind: 'faulted', text })
    // The recorder has already made a crash point for what the faulty call has left, whose history needs the
    // fault too.
    for (const { promises } of this.recorder.points.slice(syscall.pointsBefore))
      promises.oracle.record({ kind: 'faulted', text })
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
    if (oracle.violation) return
    const hasHung = isHang(event)
    // After an I/O error, a store may exit or refuse to work until it is restarted. It must not hang.
    if (isFaulted && event.kind === 'unusable' && !hasHung) {
      oracle.record({ kind: 'excused', text: event.text })
      return
    }
    const { acknowledged } = oracle
    // The child cannot see injected errors and marks every call as faulted. Use the trace instead.
    if ('isFaulted' in event) oracle.record({ ...event, isFaulted: isFaulted && !hasHung })
    else oracle.record(event.kind === 'opened' ? { ...event, isUnsynced: this.#mayLoseRecovery() } : event)
    this.#hasNewData ||= oracle.acknowledged > acknowledged
    if (event.kind === 'started') {
      const { kind, call } = event.action
      // The crash that ends a faulted run is not a step of its history.
      if (kind === 'crash' && this.#tampering?.request) return
      this.#at = event.at
      if (kind === 'call') this.#startPhase((call as { kind?: string }).kind ?? kind, formatModelCall(call))
    } else if (event.kind === 'stopping') {
      recorder.startClose()
      this.#hasNewData = false
      this.#startPhase(event.how === 'crash' ? 'recovery' : 'reopen', event.how)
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

  #startPhase(phase: string, text: string): void {
    this.#describer.startStep()
    this.recorder.phase = phase
    this.recorder.mark('call', text.slice(0, 200))
  }
}
