/** Adapts a journal or LMDB log to the {@link Store} interface. */

import type { Path } from '../../base/files/index.ts'
import { CorruptionError } from '../../base/index.ts'
import type { LmdbView } from '../../storage/lmdb/index.ts'
import {
  type LogView,
  openCheckableLogView,
  openCorruptLog,
  reservedPrefix,
  type StoredLog,
} from '../../storage/log/index.ts'
import { openLmdbLogView } from '../../storage/log/lmdb/index.ts'
import { paxosMetaKeys } from '../../storage/paxos/index.ts'
import type { EngineRecords, ToolExtension } from '../extension.ts'
import type { Progress } from '../progress.ts'
import { type EngineAdapter, openEngine, recordedDecoder } from './engines.ts'
import { scanEntries } from './entries.ts'
import {
  type IndexRange,
  type IntegrityError,
  type Item,
  isIntegrityError,
  readMeta,
  readSummary,
  type Store,
  tryRead,
} from './store.ts'

/** The reserved metadata of this package, which `inspect` shows as fields of its own. */
const ownPrefixes = ['kind', 'raft.', 'paxos.'].map((name) => reservedPrefix + name)

export class LogOnDisk implements Store {
  readonly unit = 'entries'
  readonly view: LogView
  readonly engine: EngineAdapter
  /** What the extension has found in the log. */
  readonly records: EngineRecords | undefined
  readonly openErrors: readonly IntegrityError[]
  readonly checkIndexes: () => readonly string[]
  readonly #backend: 'journal' | 'lmdb'

  constructor(
    view: StoredLog,
    backend: 'journal' | 'lmdb',
    extension: ToolExtension | undefined,
    { openErrors = [], checkIndexes = () => [] }: Partial<Pick<Store, 'openErrors' | 'checkIndexes'>> = {},
  ) {
    this.view = view
    this.records = extension?.readLog(view)
    this.engine = openEngine(view, openErrors.length > 0, this.records)
    this.openErrors = openErrors
    this.checkIndexes = checkIndexes
    this.#backend = backend
  }

  get kind(): string {
    return this.engine.kind
  }

  /** Whether another package has reserved metadata here, so that only its tools know how the node starts. */
  get hasUnknownRecords(): boolean {
    const isUnknown = (key: string) =>
      key.startsWith(reservedPrefix) && !ownPrefixes.some((prefix) => key.startsWith(prefix))
    return this.records === undefined && this.view.metaKeys().some(isUnknown)
  }

  get workUnits(): number {
    return this.view.stats().entries
  }

  get discardedTail(): Store['discardedTail'] {
    return this.view.discardedTail
  }

  summary(): ReturnType<Store['summary']> {
    const { view, engine, records } = this
    const interpretedPrefixes = ownPrefixes.concat(records?.keyPrefix ?? [])
    const { entries, sizeBytes, usedBytes } = view.stats()
    const isInterpreted = (key: string): boolean =>
      interpretedPrefixes.some((prefix) => key.startsWith(prefix)) &&
      !isIntegrityError(tryRead(() => view.getMeta(key)))
    const others = view.metaKeys().filter((key) => !isInterpreted(key))
    return {
      ...readSummary(engine.summary),
      ...records?.summary?.(),
      entries,
      fileBytes: sizeBytes,
      usedBytes,
      logId: view.id,
      ...readSummary(Object.fromEntries(others.map((key) => [JSON.stringify(key), () => view.getMeta(key)]))),
    }
  }

  *items(progress: Progress, range?: IndexRange): Generator<Item | IntegrityError> {
    for (const found of scanEntries(this.view, this.engine, range)) {
      progress.advance(1)
      yield isIntegrityError(found) ? found : tryRead(() => this.engine.item(found))
    }
    if (range !== undefined) return
    yield* this.view
      .metaKeys()
      .map((key) => tryRead(() => this.view.getMeta(key)))
      .filter(isIntegrityError)
    if (this.#backend === 'lmdb') yield* strayRecords(this.view)
  }

  *metadata(): Generator<Item> {
    for (const key of this.view.metaKeys()) {
      const isSnapshot = key === paxosMetaKeys.snapshot
      const data =
        isSnapshot || !key.startsWith(reservedPrefix) ? readMeta(this.view, key, (bytes) => bytes) : undefined
      const decoder = isSnapshot ? recordedDecoder(this.view, paxosMetaKeys.snapshotCodec) : undefined
      if (data !== undefined) yield { metadata: key, data, decoder }
    }
  }

  close(): void {
    this.view.abort()
  }
}

/**
 * Opens a journal log, or its intact commits if it is corrupt.
 *
 * @throws {CorruptionError} If nothing can be read.
 */
export function openFileLog(directory: Path, extension?: ToolExtension): LogOnDisk {
  try {
    const { view, checkIndexes } = openCheckableLogView(directory)
    return new LogOnDisk(view, 'journal', extension, { checkIndexes })
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error
    const { view, lostCommits } = openCorruptLog(directory)
    return new LogOnDisk(view, 'journal', extension, { openErrors: [error, ...lostCommits] })
  }
}

export function openLogInLmdb(view: LmdbView, name: string, extension: ToolExtension | undefined): LogOnDisk {
  return new LogOnDisk(openLmdbLogView(view, name), 'lmdb', extension, { openErrors: view.openErrors })
}

/** Reports LMDB records that are invisible through the log's bounds. */
function* strayRecords(view: LogView): Generator<IntegrityError> {
  for (const finding of view.audit()) {
    if (finding.kind === 'beyondTail')
      yield new CorruptionError(
        { log: view.name, index: finding.index },
        `entry ${finding.index} is beyond the end`,
      )
    else if (finding.kind === 'bounds' || finding.kind === 'malformedKey')
      yield new CorruptionError({ log: view.name }, finding.detail)
  }
}
