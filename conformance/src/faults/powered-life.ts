/** Storage that is recorded while it lives, and that loses its power at each moment. */

import { join } from 'node:path'
import { chooseSurvivors, DiskState, type Survivors } from 'holdfast/disk'
import type { Guarantees } from '../core/adapter.ts'
import type { Source } from '../core/draw.ts'
import { type Event, type Finding, Judge } from '../core/judge.ts'
import type { AnySubject } from '../core/subject.ts'
import { tell } from '../core/tell.ts'
import { saveDisk } from '../trace/disk-image.ts'
import type { Order } from './child.ts'
import type { Rarest } from './rarest.ts'
import { type RecordingOptions, record } from './recorder.ts'
import { storeName, tryDisk } from './try-disk.ts'

/** Disks that are tried at the same time. */
const triedAtOnce = 2

export interface PoweredLifeOptions
  extends Pick<RecordingOptions, 'target' | 'volatileFiles' | 'strace' | 'isPartial' | 'shell'> {
  readonly subject: AnySubject
  /** Decides what is tried. */
  readonly draw: Source
  /** Of all that may be left at a moment, so much is tried. */
  readonly disksPerMoment: number
  /** Which kinds of disks were tried. */
  readonly rarest: Rarest
  /** There is no time left to try any. */
  readonly signal?: AbortSignal | undefined
  /** See {@link Guarantees}. */
  readonly syncsOnOpen?: boolean | undefined
  /** What the storage showed on each disk that was tried, by the disk's hash. */
  readonly shown: Map<string, Promise<Event>>
}

/** A loss of power. */
export interface Loss {
  /** When the power went. */
  readonly disk: DiskState
  readonly survivors: Survivors
  /** When it came back. */
  readonly left: DiskState
  /** Of `left`. */
  readonly hash: string
  /** It has heard all that had happened before, and is asked by copies. */
  readonly judge: Judge
}

export interface Failure {
  readonly finding: Finding
  readonly events: readonly Event[]
  /** `undefined`: the power was on. */
  readonly loss: Loss | undefined
}

export interface FailedCall {
  readonly call: string
  /** In which step. */
  readonly at: number
}

export class PoweredLife {
  readonly #options: PoweredLifeOptions
  readonly #judge: Judge
  /** At the last moment. */
  #disk = DiskState.empty()
  /** Those of the last moment. */
  #latest: Loss[] = []
  readonly #trying = new Set<Promise<void>>()
  readonly #comparing: Promise<void>[] = []
  /** All that were tried. */
  readonly losses: Loss[] = []
  /** System calls that strace made to fail. */
  readonly failedCalls: FailedCall[] = []
  /** One of them, since the storage was opened. */
  #isFaulted = false
  /** It was opened after that, and a loss of power may take what it showed: nothing more can be said of losses. */
  #isOver = false
  /** The step that has begun last. */
  #at = 0
  failure: Failure | undefined

  /** `judge`: it has heard what had happened on the disk that this life begins with. */
  constructor(options: PoweredLifeOptions, judge = new Judge(options.subject)) {
    this.#options = options
    this.#judge = judge
  }

  /** `root`: an empty directory. */
  async run(root: string, history: Omit<Order, 'directory'>, disk: DiskState): Promise<void> {
    saveDisk(disk, root)
    const order = { ...history, directory: join(root, storeName) }
    // To its end, whatever is found before: only then is it known that the recording is right.
    for await (const one of record({ ...this.#options, order, disk })) {
      if (one.kind === 'moment') await this.#lose(one.disk)
      else if (one.kind === 'event') this.#hear(one.event)
      else if (one.kind === 'failed') {
        this.failedCalls.push({ call: one.call, at: this.#at })
        this.#isFaulted = true
        // Storage may well end its process when a call fails: what it has left was tried.
      } else if (!this.#isFaulted || one.end.by === 'silence')
        this.#hear({ kind: 'unusable', text: `its process ${one.end.how}` })
    }
    await Promise.all([...this.#trying, ...this.#comparing])
    if (this.failure?.loss !== undefined) this.failure = await this.#simplest(this.failure, this.failure.loss)
  }

  /** Opens what the process has left. */
  async look(disk: DiskState): Promise<void> {
    if (this.failure !== undefined) return
    const judge = this.#judge.copy()
    await tryDisk({ ...this.#options, disk, judge, seed: 1 })
    if (judge.finding !== undefined)
      this.failure = { finding: judge.finding, events: this.#judge.events, loss: undefined }
  }

  /** Gives back what was lost, call by call, as long as the failure stays: what is left explains it. */
  async #simplest(failure: Failure, before: Loss): Promise<Failure> {
    const { disk, survivors } = before
    for (const { number } of disk.pending()) {
      if (survivors.get(number) === 'whole') continue
      const more = disk.complete(new Map([...survivors, [number, 'whole' as const]]))
      const left = disk.afterPowerLoss(more)
      const judge = before.judge.copy()
      await tryDisk({ ...this.#options, disk: left, judge })
      if (judge.finding === undefined) continue
      const loss = { ...before, survivors: more, left, hash: left.hash() }
      return await this.#simplest({ ...failure, finding: judge.finding, loss }, loss)
    }
    return failure
  }

  #hear(said: Event): void {
    // The process does not know whether a call has failed, and takes each for one that may have.
    const event = 'isFaulted' in said ? { ...said, isFaulted: this.#isFaulted } : said
    // Where calls have failed, storage need not open, and has not saved everything when it closes.
    if (this.#isFaulted && (event.kind === 'unusable' || event.kind === 'closed')) return
    if (event.kind === 'opened') {
      const mayLoseShown = this.#options.syncsOnOpen !== true && this.#disk.pending().length > 0
      this.#isOver ||= this.#isFaulted && mayLoseShown
      // Where a call has failed while it was opened, it may have opened for reading alone.
      this.#isFaulted = this.failedCalls.at(-1)?.at === this.#at
    }
    this.#judge.witness(event)
    if (event.kind === 'begun') {
      this.#at = event.at
      // What may come back only becomes more.
      return
    }
    const { finding, events } = this.#judge
    if (finding !== undefined) this.failure ??= { finding, events, loss: undefined }
    if (this.#isOver) return
    const judge = this.#judge.copy()
    for (const loss of this.#latest) this.#comparing.push(this.#compare({ ...loss, judge }))
  }

  async #lose(disk: DiskState): Promise<void> {
    const { draw, disksPerMoment, shown, signal } = this.#options
    this.#latest = []
    this.#disk = disk
    // Something is tried also where the process has taken all the time to start.
    const isLate = signal?.aborted === true && this.losses.length > 0
    if (this.failure !== undefined || this.#isOver || isLate) return
    const judge = this.#judge.copy()
    for (const chosen of chooseSurvivors(disk.pending(), disksPerMoment, draw)) {
      const survivors = disk.complete(chosen)
      const left = disk.afterPowerLoss(survivors)
      const loss = { disk, survivors, left, hash: left.hash(), judge }
      if (this.#latest.some(({ hash }) => hash === loss.hash)) continue
      // What is durable is always tried: it must hold what was acked.
      const isKnown = survivors.size === 0 || shown.has(loss.hash)
      if (!isKnown && !this.#options.rarest.take(kindOf(loss), draw)) continue
      this.#latest.push(loss)
      this.losses.push(loss)
      if (shown.has(loss.hash)) this.#comparing.push(this.#compare(loss))
      else await this.#try(loss)
    }
  }

  /** Resolves when a process has taken it. */
  async #try(loss: Loss): Promise<void> {
    while (this.#trying.size >= triedAtOnce) await Promise.race(this.#trying)
    const { draw, shown } = this.#options
    const judge = loss.judge.copy()
    // Disks that are alike are many: some of them are enough to see that the storage can go on.
    const seed = draw(3) === 0 ? draw(1_000) : undefined
    const trial = tryDisk({ ...this.#options, disk: loss.left, judge, seed })
    shown.set(
      loss.hash,
      trial.then((one) => one.shown),
    )
    const tried = trial.then(() => {
      this.#trying.delete(tried)
      this.#conclude(loss, judge)
    })
    this.#trying.add(tried)
  }

  /** The disk was tried before, when something else was right. */
  async #compare(loss: Loss): Promise<void> {
    const judge = loss.judge.copy()
    judge.witness((await this.#options.shown.get(loss.hash)) as Event)
    this.#conclude(loss, judge)
  }

  #conclude(loss: Loss, { finding }: Judge): void {
    if (finding !== undefined) this.failure ??= { finding, events: loss.judge.events, loss }
  }
}

/** The calls that were not synced when the power went, and what became of them. */
function callsOf({ disk, survivors }: Loss): string[] {
  const calls = disk.pending().map(({ number, text }) => {
    const survival = survivors.get(number)
    return `${survival === undefined ? 'lost' : survival === 'whole' ? 'on disk' : 'on disk in part'}: ${text}`
  })
  return [...new Set(calls)]
}

/** Losses of the same kind are much alike: numbers do not count, nor how many calls of a kind there were. */
export function kindOf(loss: Loss): string {
  const calls = callsOf(loss).map((call) => call.replaceAll(/[\da-f]*\d[\da-f-]*/g, '#'))
  return [...new Set(calls)].sort().join()
}

export function tellFailure(failure: Failure | undefined): string[] {
  if (failure === undefined) return []
  const { events, loss } = failure
  return loss === undefined ? tell(events) : [...tell(events), 'the power went', ...callsOf(loss)]
}
