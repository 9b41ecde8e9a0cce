/** Adapts a journal or LMDB log to the {@link Store} interface. */

import assert from 'node:assert/strict'
import type { Path } from '../../base/files/index.ts'
import { CorruptionError } from '../../base/index.ts'
import { LmdbEnvironment, type LmdbView } from '../../storage/lmdb/index.ts'
import {
  type CorruptLog,
  type LogCut,
  type LogOp,
  type LogStore,
  type LogView,
  openCorruptLog,
  openLog,
  openLogView,
} from '../../storage/log/index.ts'
import { openLmdbLogIn, openLmdbLogView } from '../../storage/log/lmdb-log/index.ts'
import type { Progress } from '../progress.ts'
import { type CutRequest, detectEngine, type EngineAdapter } from './engines.ts'
import { scanEntries } from './entries.ts'
import { cutReplicaRecords, replicaPrefix, summarizeReplica } from './replica-records.ts'
import {
  type IndexRange,
  type IntegrityError,
  type Item,
  isIntegrityError,
  readSummary,
  type Store,
  tryRead,
} from './store.ts'

/**
 * A half-open range of unusable entries. If empty, it marks a point at which the log may be discontinuous.
 */
export interface Gap {
  readonly from: number
  readonly to: number
}

type CreateLog = (directory: Path) => { readonly log: LogStore; close(): void }

/** The amount of data copied per commit. */
const stepBytes = 1024 * 1024

export class LogOnDisk implements Store {
  readonly unit = 'entries'
  readonly view: LogView
  readonly engine: EngineAdapter
  readonly openErrors: readonly IntegrityError[]
  readonly #create: CreateLog
  readonly #salvaged: CorruptLog | undefined

  constructor(view: LogView, create: CreateLog, salvaged?: CorruptLog & { readonly error: IntegrityError }) {
    this.view = view
    this.engine = detectEngine(view, salvaged)
    this.openErrors = salvaged ? [salvaged.error, ...salvaged.lostCommits] : []
    this.#create = create
    this.#salvaged = salvaged
  }

  get kind(): string {
    return this.engine.kind
  }

  get isJournal(): boolean {
    return this.#create === createLog
  }

  get workUnits(): number {
    return this.view.stats().entries
  }

  get discardedTail(): Store['discardedTail'] {
    return this.view.discardedTail
  }

  summary(): ReturnType<Store['summary']> {
    const { view, engine } = this
    const { entries, sizeBytes, usedBytes } = view.stats()
    const isInterpreted = (key: string): boolean =>
      engine.prefix !== '' &&
      (key.startsWith(engine.prefix) ||
        (key.startsWith(replicaPrefix) && !isIntegrityError(tryRead(() => view.getMeta(key)))))
    const others = view.metaKeys().filter((key) => !isInterpreted(key))
    return {
      ...readSummary(engine.summary),
      ...(engine.replica && summarizeReplica(engine.replica)),
      entries,
      fileBytes: sizeBytes,
      usedBytes,
      ...readSummary(Object.fromEntries(others.map((key) => [`"${key}"`, () => view.getMeta(key)]))),
    }
  }

  *items(progress: Progress, range?: IndexRange): Generator<Item | IntegrityError> {
    for (const found of scanEntries(this.view, this.engine, range)) {
      progress.advance(1)
      yield isIntegrityError(found) ? found : tryRead(() => this.engine.item(found))
    }
    if (range !== undefined) return
    yield* this.corruptMetadata()
    if (!this.isJournal) yield* strayRecords(this.view)
  }

  corruptMetadata(): IntegrityError[] {
    return this.view
      .metaKeys()
      .map((key) => tryRead(() => this.view.getMeta(key)))
      .filter(isIntegrityError)
  }

  /** Reads every entry, and returns the gaps in ascending order. */
  findGaps(progress: Progress): Gap[] {
    const uncertainFrom = this.#salvaged?.lastCertain?.nextIndex
    const gaps = uncertainFrom === undefined ? [] : [{ from: uncertainFrom, to: uncertainFrom }]
    for (const found of scanEntries(this.view, this.engine)) {
      progress.advance(1)
      if (isIntegrityError(found)) gaps.push({ from: found.from, to: found.to })
    }
    return gaps.sort((a, b) => a.from - b.from)
  }

  /** Plans a cut. By default it keeps every entry, and only makes the metadata agree with them. */
  planCut(request: Partial<CutRequest> = {}): LogCut {
    const complete = { from: this.view.firstIndex, to: this.view.nextIndex, ...request }
    const { replica = {}, raft } = this.engine
    const cut = this.engine.cut(complete, scanEntries(this.view, this.engine, complete))
    const records = cutReplicaRecords(replica, raft ? cut.to - 1 : cut.to, request)
    return { ...cut, meta: new Map([...cut.meta, ...records]) }
  }

  async copyTo(
    directory: Path,
    progress: Progress,
    { cut = this.#defaultCut() }: { readonly cut?: LogCut } = {},
  ): Promise<IntegrityError[]> {
    const { log, close } = this.#create(directory)
    try {
      assert(log.nextIndex === 0, 'a log is copied into a new one')
      const lost = this.#copyEntries(log, cut, progress)
      const ops: LogOp[] = [{ kind: 'compact', index: cut.compactedIndex }]
      for (const key of new Set([...this.view.metaKeys(), ...cut.meta.keys()])) {
        const value = cut.meta.has(key) ? cut.meta.get(key) : tryRead(() => this.view.getMeta(key))
        if (isIntegrityError(value)) lost.push(value)
        else if (value !== undefined) ops.push({ kind: 'setMeta', key, value })
      }
      log.writeSync(ops)
      assert(log.nextIndex === Math.max(cut.to, cut.compactedIndex), 'the copy ends where its source does')
      return lost
    } finally {
      close()
    }
  }

  close(): void {
    this.view.simulateCrash()
  }

  #defaultCut(): LogCut {
    const { firstIndex, nextIndex, compactedIndex } = this.view
    return this.#salvaged
      ? this.planCut()
      : { from: firstIndex, to: nextIndex, compactedIndex, meta: new Map() }
  }

  #copyEntries(target: LogStore, { from, to }: LogCut, progress: Progress): IntegrityError[] {
    // Raising the compaction floor moves the next append to that index.
    const appendAt = (index: number, entries: readonly Uint8Array[]): LogOp[] => [
      { kind: 'compact', index },
      { kind: 'append', entries },
    ]
    // Placeholders just outside the range reproduce its bounds even if it starts or ends with a hole.
    const placeholder = [new Uint8Array()]
    if (from > 0) target.writeSync(appendAt(from - 1, placeholder))
    const lost: IntegrityError[] = []
    let run = { from, entries: [] as Uint8Array[], bytes: 0 }
    for (const found of scanEntries(this.view, this.engine, { from, to })) {
      progress.advance(1)
      if (isIntegrityError(found)) {
        lost.push(found)
        continue
      }
      if (found.index !== run.from + run.entries.length || run.bytes >= stepBytes) {
        target.writeSync(appendAt(run.from, run.entries))
        run = { from: found.index, entries: [], bytes: 0 }
      }
      run.entries.push(found.value)
      run.bytes += found.value.length + 4
    }
    target.writeSync(appendAt(run.from, run.entries))
    if (target.nextIndex < to)
      target.writeSync([...appendAt(to, placeholder), { kind: 'replaceSuffix', from: to, entries: [] }])
    target.writeSync([{ kind: 'trim', upTo: from }])
    return lost
  }
}

/**
 * Opens a journal log, or its salvaged records if it is corrupt.
 *
 * @throws {CorruptionError} If nothing can be read.
 */
export function openFileLog(directory: Path): LogOnDisk {
  try {
    return new LogOnDisk(openLogView(directory.absolute, { fileSystem: directory.fileSystem }), createLog)
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error
    const salvaged = openCorruptLog(directory)
    return new LogOnDisk(salvaged.view, createLog, { ...salvaged, error })
  }
}

const createLog: CreateLog = ({ absolute, fileSystem }) => {
  const log = openLog(absolute, { create: true, fileSystem })
  return { log, close: () => log.close() }
}

export function openLogInLmdb(view: LmdbView, name: string): LogOnDisk {
  return new LogOnDisk(openLmdbLogView(view, name), lmdbCreator(name))
}

/** Returns a function that adds the log to an LMDB environment, which may already hold others. */
function lmdbCreator(name: string): CreateLog {
  return (directory) => {
    const environment = LmdbEnvironment.open(directory.absolute, { create: true })
    // Closing the environment also closes the log. A copy leaves no deferred writes to flush.
    return { log: openLmdbLogIn(environment, name, { create: true }), close: () => environment.close() }
  }
}

/** Reports LMDB records that are invisible through the log's bounds. */
function* strayRecords(view: LogView): Generator<IntegrityError> {
  for (const finding of view.audit()) {
    if (finding.kind === 'beyondTail')
      yield new CorruptionError(
        { log: view.name, index: finding.index },
        `entry ${finding.index} is beyond the end`,
      )
    else if (finding.kind === 'cursor' || finding.kind === 'malformedKey')
      yield new CorruptionError({ log: view.name }, finding.detail)
  }
}
