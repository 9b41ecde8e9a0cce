/** The write path of a shared journal: the commits that create, change and remove its logs. */
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import { type BackgroundReporter, type Durability, WriteGuard } from '../../../base/index.ts'
import type { Journal, SpaceRequest } from '../../journal/index.ts'
import { firstChangedIndex, isDiskFull, type LogWrites } from '../backend.ts'
import { encodeChange, isFile, type LogChange, valueBytes } from '../commits/change.ts'
import { CommitWriter } from '../commits/commit-writer.ts'
import { type RecordPart, splitIntoRecords } from '../commits/entry-records.ts'
import { overflowBytesOf } from '../commits/log-meta.ts'
import { type Budgeted, rangeBudget, smallValueBytes } from '../commits/summary-budget.ts'
import type { ValueFiles } from '../commits/value-files.ts'
import { LogState } from './log-state.ts'
import { cutRecord, type EntryRecord } from './record-index.ts'
import { bytesOf, RecordWriter, type Space, spaceFor } from './record-writer.ts'
import { Rewriter } from './rewriter.ts'
import type { SharedContent } from './shared-content.ts'

export interface SharedWriterDeps {
  /** The journal's name in errors. */
  readonly name: string
  readonly journal: Journal
  readonly content: SharedContent
  readonly values: ValueFiles
  readonly failpoints: FailpointRegistry | undefined
  readonly report: BackgroundReporter
}

/** The call of a log that a commit serves. */
export interface Call {
  /** Has the log's name and failpoints. */
  readonly writer: CommitWriter
  readonly operation: string
  readonly durability: Durability
}

export class SharedWriter {
  /** Keeps a failpoint's callback from writing to one log in the middle of another's commit. */
  readonly guard: WriteGuard
  readonly #deps: SharedWriterDeps
  readonly #records: RecordWriter
  readonly #rewriter: Rewriter
  /** For each log that has deferred operations, a function that stages them. */
  readonly #deferring = new Map<LogState, () => void>()

  constructor(deps: SharedWriterDeps) {
    const { name, journal, content } = deps
    this.#deps = deps
    this.guard = new WriteGuard({ location: `in ${name}`, activity: 'writes' })
    this.#records = new RecordWriter(journal, content.segments)
    const writer = this.writerFor(name, undefined, undefined)
    this.#rewriter = new Rewriter({ ...deps, records: this.#records, writer, guard: this.guard })
  }

  /** Returns the writer for the calls of `log`, which has `name` in errors. */
  writerFor(
    name: string,
    log: LogState | undefined,
    failpoints: FailpointRegistry | undefined,
  ): CommitWriter {
    const { journal, values, content } = this.#deps
    // The metadata of one log must fit into the summary of all.
    const budget: Budgeted = {
      get summaryBudget() {
        return content.summaryBudget
      },
      meta: log?.meta ?? new Map(),
    }
    return new CommitWriter({ name, journal, values, failpoints, content: budget, isShared: true })
  }

  /** Stages a commit of `log`. See `LogBackend.stage`. */
  write(log: LogState, writes: LogWrites, call: Call): void {
    const { journal, content } = this.#deps
    const { writer, operation, durability } = call
    this.#commit(call, log, () => {
      const change = writer.prepareChange(writes, operation, durability)
      let encoded: Uint8Array
      let parts: readonly RecordPart[]
      let space: Space
      const priority = writes.runs.some(({ entries }) => entries.length > 0) ? 'normal' : 'essential'
      try {
        encoded = encodeChange(change)
        parts = splitIntoRecords(writes.runs, encoded.length)
        space = spaceFor(parts)
        const reserveBytes = this.#requiredReserveBytes(log, change.meta, writes.runs.length)
        this.#reserveSpace(
          { bytes: space.bytes, indexBytes: space.indexBytes, priority, reserveBytes, durability },
          call,
        )
      } catch (error) {
        writer.removeValueFiles(change.meta)
        throw error
      }

      try {
        this.forgetDeferred(log)
        const { liveBytes } = content.segments
        log.pending.add(journal.group, firstChangedIndex(log.bounds, writes))
        writer.removeWhenDurable(content.change(log, change))
        const label = { kind: 'write', logId: log.id, generation: log.generation } as const
        for (const [at, part] of parts.entries()) {
          const offset = this.#records.add(
            label,
            part,
            at === 0 ? encoded : undefined,
            at === parts.length - 1,
          )
          this.#addEntries(log, part, offset)
        }
        if (priority === 'normal' || content.segments.liveBytes < liveBytes)
          this.#rewriter.keepPace(space.bytes, durability)
        else this.#rewriter.noteWritten(space.bytes)
      } catch (cause) {
        throw writer.poison(cause, operation)
      }
    })
  }

  /** Sets room aside for the deferred changes `meta`, which the other logs could otherwise take. */
  defer(log: LogState, meta: LogWrites['meta'], stageDeferred: () => void): void {
    this.#deps.content.prepay(log, meta)
    this.#deferring.set(log, stageDeferred)
  }

  forgetDeferred(log: LogState): void {
    this.#deferring.delete(log)
  }

  /** Creates the log `name`. It is durable on return. */
  create(name: string, writer: CommitWriter): LogState {
    const { content } = this.#deps
    const log = new LogState(content.nextId, name)
    const call = { writer, operation: 'open', durability: 'blocking' } as const
    const encoded = Buffer.from(name)
    const [part] = splitIntoRecords([], encoded.length) as [RecordPart]
    this.#commit(call, log, () => {
      const reserveBytes = this.#reserveBytesToGrow(content.summaryBudget + log.budget, 1 / 2)
      this.#reserveSpace({ bytes: bytesOf(part), priority: 'normal', reserveBytes }, call)
      try {
        content.add(log)
        this.#records.add({ kind: 'create', logId: log.id, generation: 0 }, part, encoded, true)
      } catch (cause) {
        throw writer.poison(cause, call.operation)
      }
    })
    this.flushSync(writer, call.operation)
    return log
  }

  /** Removes `log`. That is durable on return. */
  remove(log: LogState, writer: CommitWriter): void {
    const call = { writer, operation: 'remove', durability: 'blocking' } as const
    const [part] = splitIntoRecords([], 0) as [RecordPart]
    this.#commit(call, log, () => {
      this.#reserveSpace({ bytes: bytesOf(part), priority: 'essential' }, call)
      try {
        writer.removeWhenDurable(this.#deps.content.remove(log))
        this.#records.add({ kind: 'remove', logId: log.id, generation: 0 }, part, undefined, true)
        this.#rewriter.keepPace(0, call.durability)
      } catch (cause) {
        throw writer.poison(cause, call.operation)
      }
    })
    this.flushSync(writer, call.operation)
  }

  flushSync(writer: CommitWriter, operation: string): void {
    this.#exclusively(operation, () => writer.flushSync(operation))
  }

  stop(): void {
    this.#rewriter.stop()
  }

  /** Runs `stage`. While that finds the disk full, it frees space and tries again. */
  #commit({ writer, operation, durability }: Call, log: LogState, stage: () => void): void {
    const { journal } = this.#deps
    const lastSequence = journal.sequence
    this.#exclusively(operation, () => writer.begin(operation, durability))
    for (;;) {
      try {
        this.#exclusively(operation, stage)
        return
      } catch (error) {
        if (!isDiskFull(error)) throw error
        // A trim frees its space only once it is durable, so stage the deferred trims of the other logs. This
        // log is in the middle of a call. If the call fails, the log stages its own deferred trims and
        // retries.
        this.forgetDeferred(log)
        this.stageDeferred()
        const hasStaged =
          !journal.isDurable || this.#exclusively(operation, () => this.#rewriter.makeRoom(lastSequence))
        if (!hasStaged && journal.failure === undefined) throw error
        this.flushSync(writer, operation)
      }
    }
  }

  /** Stages the deferred operations of all logs. */
  stageDeferred(): void {
    const stages = [...this.#deferring.values()]
    this.#deferring.clear()
    for (const stage of stages)
      try {
        stage()
      } catch {
        // That log has reported the failure, and keeps the operations for its next write.
      }
  }

  /** Divides the summary's budget by the share of a reserve file that it may take. README.md explains the shares. */
  #requiredReserveBytes(log: LogState, meta: LogChange['meta'], runs: number): number {
    const growth = log.budgetGrowth(meta)
    const budget = this.#deps.content.summaryBudget + growth + runs * rangeBudget
    if (growth === 0) return runs === 0 ? 0 : budget / (3 / 4)
    if ([...meta.values()].some((value) => overflowBytesOf(value) > 0)) return budget / (5 / 8)
    // A large value that shrinks can move from its file into the summary, as Raft's table of terms does in a purge.
    const addsLargeValue = [...meta].some(([key, value]) => {
      const before = log.meta.get(key)
      const beforeBytes = valueBytes(before)
      return !isFile(value) && (value?.length ?? 0) > Math.max(smallValueBytes, beforeBytes)
    })
    return this.#reserveBytesToGrow(budget, addsLargeValue ? 1 / 2 : 5 / 8)
  }

  /**
   * Returns the size of reserve file in which a summary of `budget` bytes takes at most `share`.
   *
   * On a full disk, a large value may be stored in the summary instead of a file, until its next write. Such
   * values do not count against `share`. Otherwise the first new log after a full disk would enlarge the
   * segments for good, and the larger segments would admit more such values the next time.
   */
  #reserveBytesToGrow(budget: number, share: number): number {
    return Math.max((budget - this.#deps.content.overflowBytes) / share, budget / (11 / 16))
  }

  #reserveSpace(request: SpaceRequest, { writer, operation }: Call): void {
    try {
      this.#records.reserveSpace(request)
    } catch (cause) {
      throw writer.toWriteError(cause, operation)
    }
    writer.hitAndPoisonIfInDoubt('log.commit.inside', operation)
  }

  #addEntries(log: LogState, part: RecordPart, offset: number): void {
    const { content } = this.#deps
    const to = part.from + part.count
    const range = content.addEntries(log, part.from, to)
    if (range === undefined) return
    const bytes = bytesOf(part)
    const written = {
      from: part.from,
      to,
      sequence: content.segments.tail.sequence,
      offset,
      bytes,
      liveBytes: bytes,
    }
    // The commit may also have trimmed some of them.
    const record = cutRecord(written, range.from, to) as EntryRecord
    log.records.push(record)
    content.segments.add(record)
  }

  #exclusively<T>(operation: string, work: () => T): T {
    this.guard.enter(operation)
    try {
      return work()
    } finally {
      this.guard.leave()
    }
  }
}
