/**
 * Runs a history on a `SimulatedDisk` and compares the store with its model. Crash states are sampled between
 * system calls, including those of recovery. Each is recovered and checked, and a history may continue on
 * one.
 */
import { setImmediate } from 'node:timers/promises'
import { type DiskCall, type DiskFault, SimulatedDisk } from 'holdfast/disk'
import { FailpointRegistry } from 'holdfast/failpoints'
import { Draw, type Source, type Step, seeded } from '../core/draw.ts'
import { type Event, type Finding, Judge, type Shown } from '../core/judge.ts'
import { attempt } from '../core/life.ts'
import { type Answer, type AnySubject, Pending, type Storage } from '../core/subject.ts'
import { sayCall } from '../core/tell.ts'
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
  crashesInRecovery: 0,
  kills: 0,
  ioErrors: 0,
  fullDiskRejections: 0,
  overlappingCalls: 0,
  detectedCorruptions: 0,
}

export type Coverage = typeof noCoverage

export interface SimulationResult {
  readonly finding: Finding | undefined
  readonly steps: readonly Step[]
  readonly trace: readonly string[]
  readonly coverage: Coverage
}

/** Runs one step for each source. `seed` selects the options and the kinds of fault. */
export function runOnSimulatedDisk(
  subject: AnySubject,
  seed: number,
  sources: readonly Source[],
): Promise<SimulationResult> {
  return new SimulatedRun(subject, seed).run(sources)
}

interface CrashPoint {
  /** The disk with its page cache intact. */
  readonly disk: SimulatedDisk
  readonly judge: Judge
  readonly where: string
}

class SimulatedRun {
  readonly #subject: AnySubject
  readonly #swarm: Swarm
  readonly #failpoints = new FailpointRegistry({ seed: 0 })
  readonly #coverage = { ...noCoverage }
  readonly #trace: string[] = []
  readonly #pending = new Set<Promise<unknown>>()
  readonly #strayFiles = new Set<string>()
  readonly #writes: DiskCall[] = []
  #random: Source
  #disk: SimulatedDisk
  #judge: Judge
  #store: Storage<unknown> | undefined
  #finding: Finding | undefined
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

  constructor(subject: AnySubject, seed: number) {
    this.#subject = subject
    this.#swarm = drawSwarm(seed)
    this.#random = seeded(~seed)
    this.#disk = new SimulatedDisk({ seed, delayTicks: this.#swarm.delayTicks })
    this.#judge = new Judge(subject)
  }

  async run(sources: readonly Source[]): Promise<SimulationResult> {
    const steps: Step[] = []
    this.#injectsFaults = this.#random(4) === 0
    await this.#open()
    for (const source of sources) {
      this.#injectsFaults = false
      this.#recent = this.#unchecked.splice(0)
      // Checks let writes in flight complete, so they wait until there are none.
      if (this.#pending.size > 0) this.#unchecked = this.#recent.splice(0)
      await this.#checkAll(this.#recent)
      if (this.#finding !== undefined || this.#isAmbiguous) break
      const draw = new Draw(source)
      steps.push(draw.made)
      await this.#step(draw, steps.length)
    }
    this.#injectsFaults = false
    await this.#checkAll([...this.#unchecked, this.#crashPoint('at the end')])
    await this.#abandon()
    return { finding: this.#finding, steps, trace: this.#trace, coverage: this.#coverage }
  }

  async #step(draw: Draw, at: number): Promise<void> {
    this.#random = seeded(draw.below(2 ** 16))
    this.#injectsFaults = draw.below(3) === 2
    const kind = draw.weighted(this.#swarm.weights)
    if (kind === 'call') return await this.#call(at, draw)
    if (kind === 'crash') return await this.#crash()
    this.#note(kind)
    if (kind === 'turn') await setImmediate()
    else if (kind === 'wait') await Promise.all(this.#pending)
    else if (kind === 'reopen') await this.#reopen()
    else if (kind === 'idle') await this.#idleAndCorrupt()
    else if (kind === 'strayFile') this.#addStrayFile(draw.pick(strayNames))
    else {
      this.#disk.capacityBytes = this.#isFull
        ? Number.POSITIVE_INFINITY
        : draw.pick([0, this.#disk.usedBytes + 20_000])
      this.#isFaulted = true
    }
  }

  get #isFull(): boolean {
    return Number.isFinite(this.#disk.capacityBytes)
  }

  async #call(at: number, draw: Draw): Promise<void> {
    let call = this.#subject.next(this.#judge.now, draw, at)
    for (let tries = 0; tries < 3 && !this.#swarm.allowsCall(call.kind); tries++)
      call = this.#subject.next(this.#judge.now, draw, at)
    this.#note(sayCall(call))
    if (this.#pending.size > 0) this.#coverage.overlappingCalls += 1
    const isAtomic = (this.#subject.halfway?.(this.#judge.now, call) ?? []).length === 0
    this.#witness({ kind: 'begun', at, move: { kind: 'call', call, numbers: [] } })
    let answer: Answer = await this.#attempt(() => this.#store?.perform(call))
    const { durable } =
      'done' in answer && answer.done instanceof Pending ? answer.done : { durable: undefined }
    const outcome = durable && this.#attempt(() => durable)
    // A write that is rejected outright settles within the current microtask queue.
    if (outcome)
      answer = await Promise.race([
        outcome,
        new Promise<Answer>((resolve) => process.nextTick(resolve, { isPending: true })),
      ])
    if ('threw' in answer) {
      this.#note(`  threw ${this.#lastError?.message}`)
      if (this.#isFull && this.#lastError?.reason === 'no_space') this.#coverage.fullDiskRejections += 1
      if (!isAtomic) answer = { threw: answer.threw }
    }
    const isUnobserved = !this.#swarm.isObserved && !('threw' in answer && this.#isFaulted)
    const shown = isUnobserved ? undefined : await this.#look(this.#store)
    this.#witness({ kind: 'ended', answer, isFaulted: this.#isFaulted, isUnobserved, ...shown })
    if (outcome && 'isPending' in answer) this.#track(at, outcome)
    if (!isUnobserved && shown === undefined) await this.#reopen()
  }

  #track(at: number, outcome: Promise<Answer>): void {
    const settled = outcome.then((answer) => {
      if (this.#pending.delete(settled))
        this.#witness({ kind: 'settled', at, answer, isFaulted: this.#isFaulted })
    })
    this.#pending.add(settled)
  }

  async #reopen(): Promise<void> {
    const answer = await this.#attempt(() => this.#store?.close())
    if (!this.#isFaulted) this.#witness('done' in answer ? { kind: 'closed' } : this.#unusable('close'))
    await Promise.all(this.#pending)
    // A poisoned store keeps its lock until its last write completes.
    if (this.#isFaulted) await this.#disk.idle()
    await this.#open()
  }

  async #crash(): Promise<void> {
    const points = [...this.#recent, ...this.#unchecked, this.#crashPoint('between calls')]
    const { disk, judge, where } = points[this.#random(points.length)] as CrashPoint
    const isKill = this.#random(2) === 0
    this.#note(`${isKill ? 'kill' : 'power failure'} ${where}, then restart`)
    if (isKill) this.#coverage.kills += 1
    await this.#abandon()
    this.#disk = isKill ? disk.kill() : disk.crash()
    this.#judge = judge.copy()
    for (const path of this.#strayFiles)
      if (this.#disk.statSync(path) === undefined) this.#strayFiles.delete(path)
    await this.#open()
  }

  async #abandon(): Promise<void> {
    this.#disk.onCall = undefined
    this.#pending.clear()
    await this.#attempt(() => this.#store?.abandon())
  }

  /** Retries under faults a few times. Without them, opening must succeed, even on a full disk. */
  async #open(): Promise<void> {
    this.#disk.onCall = (call) => this.#onCall(call)
    this.#store = undefined
    for (let tries = 1; this.#store === undefined; tries++) {
      this.#injectsFaults &&= tries <= 3
      this.#isFaulted = false
      this.#store = await this.#openOn(this.#disk)
      const shown = await this.#look(this.#store)
      if (shown !== undefined) this.#witness({ kind: 'opened', ...shown })
      else if (!this.#isFaulted) return this.#witness(this.#unusable('open'))
      else {
        await this.#store?.abandon()
        this.#store = undefined
        await this.#disk.idle()
      }
    }
    this.#isFaulted ||= this.#isFull
    for (const path of this.#strayFiles)
      if (this.#disk.kill().statSync(path) === undefined)
        this.#finding ??= { rule: 'lost', text: `it deleted ${path}, which it did not create` }
  }

  #onCall(call: DiskCall): DiskFault | undefined {
    const { syscall, path } = call
    if (syscall === 'write') this.#writes.push(call)
    if (mutatingCalls.includes(syscall) && this.#random(this.#callsPerCrashPoint) === 0) {
      this.#unchecked.push(this.#crashPoint(`before ${syscall} ${path}`))
      if (this.#store === undefined) this.#coverage.crashesInRecovery += 1
    }
    const fault = this.#injectsFaults ? drawFault(this.#swarm, call, this.#random) : undefined
    if (fault?.kind === 'error') {
      this.#note(`  ${syscall} ${path} fails with ${fault.code}`)
      this.#coverage.ioErrors += 1
      this.#isFaulted = true
    }
    return fault
  }

  #crashPoint(where: string): CrashPoint {
    return {
      disk: this.#disk.kill(),
      judge: this.#judge.copy(),
      where: `${where} (after line ${this.#trace.length})`,
    }
  }

  async #checkAll(points: readonly CrashPoint[]): Promise<void> {
    for (const { disk, judge, where } of points)
      await this.#check(disk.crash(), judge, `power failure ${where}`)
  }

  async #check(disk: SimulatedDisk, before: Judge, description: string, isCorrupt = false): Promise<void> {
    if (this.#finding !== undefined) return
    this.#coverage.crashStates += 1
    const store = await this.#openOn(disk)
    const shown = await this.#look(store)
    await store?.abandon()
    const judge = before.copy()
    if (shown !== undefined) judge.witness({ kind: 'opened', ...shown })
    else if (isCorrupt && this.#lastError?.reason === 'corrupt') this.#coverage.detectedCorruptions += 1
    else judge.witness(this.#unusable('recovery'))
    this.#finding ??= judge.finding
    if (this.#finding !== undefined) this.#trace.push(description)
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
        this.#judge,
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

  async #openOn(fileSystem: SimulatedDisk): Promise<Storage<unknown> | undefined> {
    const environment = { fileSystem, segmentBytes: this.#swarm.segmentBytes }
    const answer = await this.#attempt(() => this.#subject.open(directory, this.#failpoints, environment))
    return 'done' in answer ? (answer.done as Storage<unknown>) : undefined
  }

  /** Reads the entire store, without faults. Returns `undefined` if that fails. */
  async #look(store: Storage<unknown> | undefined): Promise<Shown | undefined> {
    const injectsFaults = this.#injectsFaults
    this.#injectsFaults = false
    const answer = await this.#attempt(
      async () => store && { facts: await store.look(), durable: await store.durable?.() },
    )
    this.#injectsFaults = injectsFaults
    const shown = 'done' in answer ? (answer.done as Shown | undefined) : undefined
    if (shown) this.#callsPerCrashPoint = 3 + Math.floor(Object.keys(shown.facts).length / 30)
    return shown
  }

  async #attempt(body: () => unknown): ReturnType<typeof attempt> {
    const answer = await attempt(async () => {
      try {
        return await body()
      } catch (error) {
        this.#lastError = error as Error
        for (let cause = error; cause instanceof Error; cause = cause.cause)
          if (programmingErrors.includes(cause.name))
            this.#finding ??= { rule: 'unusable', text: `${cause.stack}` }
        throw error
      }
    })
    if ('threw' in answer && answer.threw === 'HangError')
      this.#finding ??= { rule: 'unusable', text: 'a call never completed' }
    return answer
  }

  #unusable(operation: string): Event {
    return { kind: 'unusable', text: `${operation} failed: ${this.#lastError}` }
  }

  #witness(event: Event): void {
    this.#judge.witness(event)
    this.#isAmbiguous ||= 'facts' in event && this.#judge.isAmbiguous()
    this.#finding ??= this.#judge.finding
  }

  #note(line: string): void {
    if (this.#finding === undefined) this.#trace.push(line)
  }
}
