/**
 * Runs a history on a `SimulatedDisk` and compares the store with its model. Crash states are sampled between
 * system calls, including those of recovery. Each is recovered and checked, and a history may continue on
 * one.
 */
import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { type DiskCall, type DiskFault, SimulatedDisk } from 'holdfast/disk'
import { FailpointRegistry } from 'holdfast/failpoints'
import { Draw, type Source, type StepChoices, seeded } from '../../core/draw.ts'
import { type ErrorSource, type Event, type Observation, Oracle, type Violation } from '../../core/oracle.ts'
import { attempt } from '../../core/run.ts'
import { type AnySubject, type CallResult, PendingResult, type StoreDriver } from '../../core/subject.ts'
import { formatModelCall, otherStep, type TraceStep } from '../../core/trace-steps.ts'
import { drawFault, drawSwarm, type Swarm } from './swarm.ts'

const directory = '/node/store'
const mutatingCalls: readonly DiskCall['syscall'][] = [
  'write',
  'fsync',
  'rename',
  'unlink',
  'rmdir',
  'ftruncate',
]
const strayNames = [
  'value-0000000001.bak',
  'checkpoint-old',
  'new-notes',
  'reserve-copy',
  'segment-00000000009',
] as const
/** These indicate a bug even when a fault was injected. */
const programmingErrors = ['AssertionError', 'TypeError', 'RangeError', 'ReferenceError']

/** How often each rare situation was reached. */
const noCoverage = {
  crashStates: 0,
  restartsAfterWrite: 0,
  crashesInRecovery: 0,
  kills: 0,
  ioErrors: 0,
  fullDiskRejections: 0,
  overlappingCalls: 0,
  detectedCorruptions: 0,
}

type Coverage = typeof noCoverage

export interface SimulationResult {
  readonly violation: Violation | undefined
  readonly steps: readonly StepChoices[]
  readonly trace: readonly TraceStep[]
  readonly coverage: Coverage
}

/** Runs one step for each source. `seed` selects the options and the kinds of fault. */
export function runOnSimulatedDisk(
  subject: AnySubject,
  seed: number,
  sources: readonly Source[],
): Promise<SimulationResult> {
  return new SimulatedRun(subject, seed, drawSwarm(seed)).run(sources)
}

/** One step of a history. A pattern is matched against a system call, such as `fsync /node/store/holdfast.lock`. */
export type Step =
  | { readonly kind: 'call'; readonly call: object }
  | { readonly kind: 'tick' | 'wait' | 'reopen' | 'idle' }
  | { readonly kind: 'strayFile'; readonly name: string }
  | { readonly kind: 'capacity'; readonly bytes: number }
  /** The history continues from the last system call that matches `before`, or else from the end of the last step. */
  | { readonly kind: 'kill' | 'power failure'; readonly before?: RegExp }
  /** Once all earlier faults have happened, the next system call that matches `on` gets this one. */
  | { readonly kind: 'fault'; readonly on: RegExp; readonly fault: DiskFault }

/** A history that does not depend on the generators of calls and faults. */
export interface StoredHistory extends Partial<Pick<Swarm, 'segmentBytes' | 'delayTicks' | 'rules'>> {
  readonly steps: readonly Step[]
}

/**
 * Runs a stored history, and checks a power failure before every system call that changes the disk. `seed` selects
 * only what those failures leave, and the order of concurrent calls.
 */
export function replayOnSimulatedDisk(
  subject: AnySubject,
  seed: number,
  { steps, ...settings }: StoredHistory,
): Promise<SimulationResult> {
  const defaults = { segmentBytes: 4096, delayTicks: 0, rules: 'posix', isObserved: true } as const
  return new SimulatedRun(subject, seed, { ...drawSwarm(seed), ...defaults, ...settings }).replay(steps)
}

interface CrashPoint {
  /** The disk with its page cache intact. */
  readonly disk: SimulatedDisk
  readonly oracle: Oracle
  readonly where: string
}

/** A step in which a crash has found its point. */
type ResolvedStep =
  | Exclude<Step, { kind: 'kill' | 'power failure' }>
  | { readonly kind: 'kill' | 'power failure'; readonly point: CrashPoint }

class SimulatedRun {
  readonly #subject: AnySubject
  readonly #swarm: Swarm
  readonly #failpoints = new FailpointRegistry({ seed: 0 })
  readonly #coverage = { ...noCoverage }
  readonly #trace: TraceStep[] = []
  readonly #pending = new Set<Promise<unknown>>()
  readonly #strayFiles = new Set<string>()
  readonly #writes: DiskCall[] = []
  /** The faults of a stored history that are still to happen. */
  readonly #armed: Extract<Step, { kind: 'fault' }>[] = []
  #isReplay = false
  #random: Source
  #disk: SimulatedDisk
  #oracle: Oracle
  #store: StoreDriver<unknown> | undefined
  #violation: Violation | undefined
  #unchecked: CrashPoint[] = []
  /** The crash points of the previous step. */
  #recent: CrashPoint[] = []
  /** Grows with the store, so that a few large histories do not take most of the time. */
  #callsPerCrashPoint = 3
  /** Ends the history, because the model no longer knows the store's exact state. */
  #isAmbiguous = false
  #injectsFaults = false
  /** Whether any call may have failed since the store was opened. */
  #isFaulted = false
  #lastError: (Error & { readonly reason?: string }) | undefined

  constructor(subject: AnySubject, seed: number, swarm: Swarm) {
    this.#subject = subject
    this.#swarm = swarm
    this.#random = seeded(~seed)
    this.#disk = new SimulatedDisk({ seed, delayTicks: this.#swarm.delayTicks, rules: this.#swarm.rules })
    this.#oracle = new Oracle(subject)
  }

  async run(sources: readonly Source[]): Promise<SimulationResult> {
    const steps: StepChoices[] = []
    this.#injectsFaults = this.#random(4) === 0
    await this.#runSteps(sources, (source, at) => {
      const draw = new Draw(source)
      steps.push(draw.choices)
      return this.#drawStep(draw, at)
    })
    return { violation: this.#violation, steps, trace: this.#trace, coverage: this.#coverage }
  }

  async replay(steps: readonly Step[]): Promise<SimulationResult> {
    this.#isReplay = true
    await this.#runSteps(steps, (step) => this.#resolve(step))
    // Otherwise a change to the store could leave the history without the fault that it was stored for.
    if (this.#violation === undefined)
      assert.deepEqual(this.#armed, [], 'every fault has met its system call')
    return { violation: this.#violation, steps: [], trace: this.#trace, coverage: this.#coverage }
  }

  async #runSteps<T>(items: readonly T[], toStep: (item: T, at: number) => ResolvedStep): Promise<void> {
    await this.#open()
    for (const [before, item] of items.entries()) {
      this.#injectsFaults = false
      this.#recent = this.#unchecked.splice(0)
      // Postpone the checks while writes are in flight, because checking would let those writes complete.
      if (this.#pending.size > 0) this.#unchecked = this.#recent.splice(0)
      await this.#checkAll(this.#recent)
      if (this.#violation !== undefined || this.#isAmbiguous) break
      await this.#perform(toStep(item, before + 1), before + 1)
    }
    this.#injectsFaults = false
    await this.#checkAll([...this.#unchecked, this.#crashPoint('at the end')])
    await this.#simulateCrash()
  }

  #drawStep(draw: Draw, at: number): ResolvedStep {
    this.#random = seeded(draw.below(2 ** 16))
    this.#injectsFaults = draw.below(3) === 2
    const kind = draw.weighted(this.#swarm.weights)
    if (kind === 'strayFile') return { kind, name: draw.pick(strayNames) }
    if (kind === 'fillOrFree') {
      const bytes = this.#isFull ? Number.POSITIVE_INFINITY : draw.pick([0, this.#disk.usedBytes + 20_000])
      return { kind: 'capacity', bytes }
    }
    if (kind === 'crash') {
      const points = this.#crashPoints()
      const point = points[this.#random(points.length)] as CrashPoint
      return { kind: this.#random(2) === 0 ? 'kill' : 'power failure', point }
    }
    if (kind !== 'call') return { kind }
    let call = this.#subject.next(this.#oracle.state, draw, at)
    for (let attempts = 0; attempts < 3 && !this.#swarm.allowsCall(call.kind); attempts++)
      call = this.#subject.next(this.#oracle.state, draw, at)
    return { kind, call }
  }

  #resolve(step: Step): ResolvedStep {
    if (step.kind !== 'kill' && step.kind !== 'power failure') return step as ResolvedStep
    const point = this.#crashPoints().findLast(({ where }) => step.before?.test(where) ?? true)
    assert(point !== undefined, `a system call of the last step matches ${step.before}`)
    return { kind: step.kind, point }
  }

  async #perform(step: ResolvedStep, at: number): Promise<void> {
    if (step.kind === 'call') return await this.#call(at, step.call)
    if ('point' in step) return await this.#crash(step.kind, step.point)
    if (step.kind === 'fault') return void this.#armed.push(step)
    this.#note(step.kind === 'capacity' ? `the disk's capacity becomes ${step.bytes}` : step.kind)
    if (step.kind === 'tick') await setImmediate()
    else if (step.kind === 'wait') await Promise.all(this.#pending)
    else if (step.kind === 'reopen') await this.#reopen()
    else if (step.kind === 'idle') await this.#idleAndCorrupt()
    else if (step.kind === 'strayFile') this.#addStrayFile(step.name)
    else if (step.kind === 'capacity') {
      this.#disk.capacityBytes = step.bytes
      this.#isFaulted = true
    }
  }

  get #isFull(): boolean {
    return Number.isFinite(this.#disk.capacityBytes)
  }

  async #call(at: number, call: object): Promise<void> {
    this.#note({ kind: 'call', text: formatModelCall(call), faults: [], outcome: '', hasSucceeded: true })
    if (this.#pending.size > 0) this.#coverage.overlappingCalls += 1
    const isAtomic = (this.#subject.partialStates?.(this.#oracle.state, call) ?? []).length === 0
    this.#record({ kind: 'started', at, action: { kind: 'call', call, choices: [] } })
    let result: CallResult = await this.#attempt(() => this.#store?.perform(call))
    const { durable } =
      'returned' in result && result.returned instanceof PendingResult
        ? result.returned
        : { durable: undefined }
    const outcome = durable && this.#attempt(() => durable)
    if (outcome) result = { isPending: true }
    if ('threw' in result) {
      this.#note(`  threw ${this.#lastError?.message}`)
      if (this.#isFull && this.#lastError?.reason === 'no_space') this.#coverage.fullDiskRejections += 1
      if (!isAtomic) result = { threw: result.threw }
    }
    const isUnobserved = !this.#swarm.isObserved && !('threw' in result && this.#isFaulted)
    const observation = isUnobserved ? undefined : await this.#observe(this.#store)
    this.#record({ kind: 'ended', result, isFaulted: this.#isFaulted, isUnobserved, ...observation })
    if (outcome) this.#track(at, outcome)
    if (!isUnobserved && observation === undefined) await this.#reopen()
  }

  #track(at: number, outcome: Promise<CallResult>): void {
    const settled = outcome.then((result) => {
      if (this.#pending.delete(settled))
        this.#record({ kind: 'settled', at, result, isFaulted: this.#isFaulted })
    })
    this.#pending.add(settled)
  }

  /** A close that succeeds promises durability, even after errors. Only a poisoned store is exempt. */
  async #reopen(): Promise<void> {
    const isUsable = !this.#isFaulted || (await this.#observe(this.#store)) !== undefined
    const result = await this.#attempt(() => this.#store?.close())
    if ('returned' in result && isUsable) this.#record({ kind: 'closed' })
    else if (!this.#isFaulted) this.#record(this.#unusable('close'))
    await Promise.all(this.#pending)
    // A poisoned store keeps its lock until its last write completes.
    if (this.#isFaulted) await this.#disk.idle()
    await this.#open()
  }

  #crashPoints(): CrashPoint[] {
    return [...this.#recent, ...this.#unchecked, this.#crashPoint('between calls')]
  }

  async #crash(kind: 'kill' | 'power failure', { disk, oracle, where }: CrashPoint): Promise<void> {
    const isKill = kind === 'kill'
    this.#note(`${kind} ${where}, then restart`)
    if (isKill) this.#coverage.kills += 1
    await this.#simulateCrash()
    this.#disk = isKill ? disk.kill() : disk.crash()
    this.#oracle = oracle.copy()
    for (const path of this.#strayFiles)
      if (this.#disk.statSync(path) === undefined) this.#strayFiles.delete(path)
    await this.#open()
  }

  async #simulateCrash(): Promise<void> {
    this.#disk.onCall = undefined
    this.#pending.clear()
    await this.#attempt(() => this.#store?.simulateCrash())
  }

  /**
   * Opens the store. The first three attempts may meet faults. The next must succeed, even on a full disk.
   */
  async #open(): Promise<void> {
    this.#disk.onCall = (call) => this.#onCall(call)
    this.#store = undefined
    for (let attempts = 1; this.#store === undefined; attempts++) {
      this.#injectsFaults &&= attempts <= 3
      this.#isFaulted = false
      this.#store = await this.#openOn(this.#disk)
      const observation = await this.#observe(this.#store)
      if (observation !== undefined) this.#record({ kind: 'opened', ...observation })
      else if (!this.#isFaulted) return this.#record(this.#unusable('open'))
      else {
        await this.#store?.simulateCrash()
        this.#store = undefined
        await this.#disk.idle()
      }
    }
    this.#isFaulted ||= this.#isFull
    for (const path of this.#strayFiles)
      if (this.#disk.kill().statSync(path) === undefined)
        this.#violation ??= { rule: 'lost', text: `the store deleted ${path}, which it did not create` }
  }

  #onCall(call: DiskCall): DiskFault | undefined {
    const { syscall, path } = call
    if (syscall === 'write') this.#writes.push(call)
    if (mutatingCalls.includes(syscall) && (this.#isReplay || this.#random(this.#callsPerCrashPoint) === 0)) {
      this.#unchecked.push(this.#crashPoint(`before ${syscall} ${path}`))
      if (this.#store === undefined) this.#coverage.crashesInRecovery += 1
    }
    const fault = this.#injectsFaults ? drawFault(this.#swarm, call, this.#random) : this.#takeArmed(call)
    if (fault?.kind === 'error') {
      this.#note(`  ${syscall} ${path} fails with ${fault.code}`)
      this.#coverage.ioErrors += 1
      this.#isFaulted = true
    }
    if (fault?.kind === 'short' && (syscall === 'read' || syscall === 'write'))
      this.#note(`  ${syscall} ${path} is cut short`)
    return fault
  }

  #takeArmed({ syscall, path }: DiskCall): DiskFault | undefined {
    return this.#armed[0]?.on.test(`${syscall} ${path}`) ? this.#armed.shift()?.fault : undefined
  }

  #crashPoint(where: string): CrashPoint {
    return {
      disk: this.#disk.kill(),
      oracle: this.#oracle.copy(),
      where: `${where} (after line ${this.#trace.length})`,
    }
  }

  async #checkAll(points: readonly CrashPoint[]): Promise<void> {
    for (const { disk, oracle, where } of points)
      await this.#check(disk.crash(), oracle, `power failure ${where}`)
  }

  async #check(disk: SimulatedDisk, before: Oracle, description: string, isCorrupt = false): Promise<void> {
    if (this.#violation !== undefined) return
    this.#coverage.crashStates += 1
    const store = await this.#openOn(disk)
    const observation = await this.#observe(store)
    await store?.simulateCrash()
    const oracle = before.copy()
    if (observation !== undefined && before.acknowledged > 0) this.#coverage.restartsAfterWrite += 1
    if (observation !== undefined) oracle.record({ kind: 'opened', ...observation })
    else if (isCorrupt && this.#lastError?.reason === 'corrupt') this.#coverage.detectedCorruptions += 1
    else oracle.record(this.#unusable('recovery'))
    this.#violation ??= oracle.violation
    if (this.#violation !== undefined) this.#trace.push(otherStep(description))
  }

  /** After an idle period, a flipped bit must be reported or be harmless, even in the last commit. */
  async #idleAndCorrupt(): Promise<void> {
    for (let round = 0; round < 3; round++) {
      this.#disk.advanceTime(1000)
      await this.#disk.idle()
    }
    for (const window of this.#isFaulted ? [] : [3, 10, this.#writes.length]) {
      const { path = '', range } = this.#writes.at(-1 - this.#random(window)) ?? {}
      const disk = this.#disk.crash()
      if (range === undefined || range.to === range.from || (disk.statSync(path)?.size ?? 0) < range.to)
        continue
      // Favour the headers at the start of a write.
      const offset =
        range.from + this.#random(Math.min(range.to - range.from, this.#random(2) === 0 ? 100 : range.to))
      disk.flipBit(path, offset, this.#random(8))
      await this.#check(
        disk,
        this.#oracle,
        `power failure, then a bit flips in byte ${offset} of ${path}`,
        true,
      )
    }
  }

  #addStrayFile(name: string): void {
    this.#injectsFaults = false
    this.#disk.openSync(`${directory}/${name}`, 'create').closeSync()
    this.#strayFiles.add(`${directory}/${name}`)
  }

  async #openOn(fileSystem: SimulatedDisk): Promise<StoreDriver<unknown> | undefined> {
    const environment = { fileSystem, segmentBytes: this.#swarm.segmentBytes }
    const result = await this.#attempt(() => this.#subject.open(directory, this.#failpoints, environment))
    return 'returned' in result ? (result.returned as StoreDriver<unknown>) : undefined
  }

  /** Reads the entire store, without faults. Returns `undefined` if that fails. */
  async #observe(store: StoreDriver<unknown> | undefined): Promise<Observation | undefined> {
    const injectsFaults = this.#injectsFaults
    this.#injectsFaults = false
    const result = await this.#attempt(
      async () => store && { observed: await store.observe(), durable: await store.durable?.() },
    )
    this.#injectsFaults = injectsFaults
    const observation = 'returned' in result ? (result.returned as Observation | undefined) : undefined
    if (observation) this.#callsPerCrashPoint = 3 + Math.floor(Object.keys(observation.observed).length / 30)
    return observation
  }

  async #attempt(body: () => unknown): ReturnType<typeof attempt> {
    const result = await attempt(async () => {
      try {
        return await body()
      } catch (error) {
        this.#lastError = error as Error
        for (let cause = error; cause instanceof Error; cause = cause.cause)
          if (programmingErrors.includes(cause.name))
            this.#violation ??= { rule: 'unusable', text: `${cause.stack}` }
        throw error
      }
    })
    if ('threw' in result && result.threw === 'HangError')
      this.#violation ??= { rule: 'unusable', text: 'a call never completed' }
    return result
  }

  #unusable(source: ErrorSource): Event {
    return { kind: 'unusable', source, text: `${source} failed: ${this.#lastError}` }
  }

  #record(event: Event): void {
    this.#oracle.record(event)
    this.#isAmbiguous ||= 'observed' in event && this.#oracle.isAmbiguous()
    this.#violation ??= this.#oracle.violation
  }

  #note(step: TraceStep | string): void {
    if (this.#violation === undefined) this.#trace.push(typeof step === 'string' ? otherStep(step) : step)
  }
}
