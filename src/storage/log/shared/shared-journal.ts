/** Opens a shared journal, and the named logs in it. README.md describes the design. */
import { freeBytesReader, guardDirectory, Path, thisProcess } from '../../../base/files/index.ts'
import {
  backgroundReporter,
  ClosedError,
  checkDirectory,
  checkLogName,
  checkStoreOptions,
  type DiscardedTail,
  InvalidArgumentError,
  LogLockedError,
  LogNotFoundError,
  notify,
  reportFailure,
  reportOpenFailure,
  resolveFailpoints,
  WriteFailedError,
  withOpenErrors,
} from '../../../base/index.ts'
import {
  checkSegmentBytes,
  claimJournal,
  findJournal,
  fullSegmentBytes,
  Journal,
  minReserveBytes,
  SegmentReader,
  type StoreOptions,
} from '../../journal/index.ts'
import { journalLogSites } from '../commits/commit-writer.ts'
import { ValueFiles } from '../commits/value-files.ts'
import { reportNamedLogFailure } from '../log-reporter.ts'
import type { LogStore } from '../log-store.ts'
import { StoredLog, type StoredLogOptions } from '../stored-log.ts'
import { corruptEntriesError } from './corrupt-entries.ts'
import { GroupDirectories } from './group-directories.ts'
import { discardIndexesIfWrong, locateEntries } from './locate-entries.ts'
import { assertNotPoisoned, SharedBackend } from './shared-backend.ts'
import { encodeSummary, SharedContent } from './shared-content.ts'
import { SharedWriter, type SharedWriterDeps } from './shared-writer.ts'

/** Options of {@link SharedJournal.open}. Its `failpoints` and `observer` are the defaults for its logs. */
export interface SharedJournalOptions extends StoredLogOptions, StoreOptions {
  /**
   * The size of the segment files in bytes: a multiple of 8, from 16 KiB to 1 GiB. Default: 4 MiB, or less on
   * a disk smaller than 64 MiB.
   *
   * The option applies only when the journal is created. Afterward, segments grow if they become too small
   * for the state of all logs, to between 4 and 7 KiB times the number of logs.
   */
  readonly segmentBytes?: number | undefined
  /**
   * Whether to open the journal although a segment before the last is missing, in order to trim or remove the logs that
   * it affects. Only its entries are lost, and reading them throws `CorruptionError`. Default: false.
   */
  readonly allowMissingSegments?: boolean | undefined
}

/** Options of {@link openSharedLog}. */
export interface SharedLogOptions extends StoredLogOptions {
  /** Whether to create a missing log. Default: false, so that a mistyped name does not open an empty log. */
  readonly create?: boolean | undefined
}

export const sharedLogOptionNames: readonly (keyof SharedLogOptions)[] = ['create', 'failpoints', 'observer']

const kind = 'shared journal'
const optionNames = [
  'create',
  'segmentBytes',
  'allowUnlocked',
  'allowMissingSegments',
  'fileSystem',
  'failpoints',
  'observer',
] satisfies (keyof SharedJournalOptions)[]

interface Recovered extends SharedWriterDeps {
  readonly directory: Path
  readonly groups: GroupDirectories
  readonly discardedTail: DiscardedTail | undefined
}

/**
 * A directory that holds any number of named logs in one journal, so that their writes share one flush. Use
 * `RaftStorage.openShared`, `PaxosStorage.openShared` or {@link openSharedLog} to open one, and
 * {@link listSharedLogs} and {@link removeSharedLog} for all three.
 *
 * The commits of all logs have one order, that of their calls, and a crash keeps a prefix of it. A deferred
 * operation takes its place in that order only when its own log next writes or flushes.
 *
 * A failed flush poisons all of its logs. Close the journal and open it again.
 */
export class SharedJournal {
  /** The absolute path. It is also the journal's name in errors and metrics. */
  readonly directory: string
  /**
   * The torn write that recovery discarded when the journal was opened, if any. It may belong to any of the
   * logs.
   */
  readonly discardedTail: DiscardedTail | undefined
  readonly #recovered: Recovered
  readonly #options: SharedJournalOptions
  readonly #shared: SharedWriter
  readonly #openLogs = new Map<string, LogStore>()
  readonly #readFreeBytes: () => number | undefined
  #isClosed = false

  /**
   * Opens and recovers the journal in `directory`, and locks it until it is closed. Each log contains every acknowledged
   * commit, and all of its content is durable. This reads the last segment and the index of each other one, so
   * damage in an older segment is found by a read, and not here.
   *
   * @throws {LogNotFoundError} If there is no shared journal and `create` is not set. Check that the volume is mounted.
   * @throws {IdentityMismatchError} If the directory holds another kind of store.
   * @throws {LogLockedError} If the journal is already open, in this process or another.
   * @throws {CorruptionError} If the last segment is corrupt, an earlier one is missing, or the segments are older
   *   than the directory of a group. Rebuild the node, unless `allowMissingSegments` opens the journal.
   * @throws {FormatVersionError} If the journal has another format version.
   * @throws {WriteFailedError} If the directory is not writable, or a segment cannot be read.
   * @throws {FeatureDisabledError} If the host does not support locks. See `allowUnlocked`.
   * @throws {InvalidArgumentError} If `directory` is a file, or an option is unknown or invalid.
   */
  static open(directory: string, options: SharedJournalOptions = {}): SharedJournal {
    checkStoreOptions(options, optionNames)
    checkDirectory(directory)
    checkSegmentBytes(options.segmentBytes, minReserveBytes)
    const settings = { ...options, failpoints: resolveFailpoints(options.failpoints) }
    const path = new Path(directory, options.fileSystem)
    const context = { log: path.absolute, store: 'environment' } as const
    const readFreeBytes = freeBytesReader(path.absolute, options.fileSystem)
    try {
      const recovered = withOpenErrors(path.absolute, () => recover(path, settings))
      const { journal, discardedTail } = recovered
      const stats = () => ({
        isPoisoned: journal.failure !== undefined,
        sizeBytes: journal.fileBytes,
        filesystemAvailBytes: readFreeBytes(),
      })
      notify(() => options.observer?.onOpen?.({ ...context, stats, discardedTail }))
      return new SharedJournal(recovered, settings, readFreeBytes)
    } catch (error) {
      throw reportOpenFailure(options.observer, { ...context, readFreeBytes }, error)
    }
  }

  private constructor(
    recovered: Recovered,
    options: SharedJournalOptions,
    readFreeBytes: () => number | undefined,
  ) {
    this.directory = recovered.name
    this.discardedTail = recovered.discardedTail
    this.#recovered = recovered
    this.#options = options
    this.#shared = new SharedWriter(recovered)
    this.#readFreeBytes = readFreeBytes
  }

  /** @internal */
  directoryOf({ id }: LogStore): Path {
    return this.#recovered.groups.pathOf(id)
  }

  /** @internal */
  openLog(name: string, options: SharedLogOptions, onEnd?: () => void): LogStore {
    const { journal, content, values, directory } = this.#recovered
    const { create = false, observer = this.#options.observer } = options
    const failpoints = resolveFailpoints(options.failpoints ?? this.#options.failpoints)
    const context = { log: content.nameOf(name), store: 'log' } as const
    const [shared, startedAt] = [this.#shared, performance.now()]
    try {
      this.#assertNotOpen(name, 'open')
      const log =
        content.logs.get(name) ??
        (create
          ? shared.create(name, shared.writerFor(context.log, undefined, failpoints))
          : this.#notFound(name))
      const writer = shared.writerFor(context.log, log, failpoints)
      // An aborted log may have left staged commits. Like any log, this one must open with durable content only.
      if (log.pending.lowestIndex < Number.POSITIVE_INFINITY) shared.flushSync(writer, 'open')
      const backend = new SharedBackend({
        name: context.log,
        id: content.publicIdOf(log),
        content: content.readable(log),
        directory,
        values,
        journal,
        log,
        shared,
        writer,
        sizes: () => journal,
        stageDeferred: () => opened.stage([]),
        release: () => {
          this.#openLogs.delete(name)
          onEnd?.()
        },
      })
      const opened: LogStore = new StoredLog(
        backend,
        { failpoints, observer },
        startedAt,
        this.#readFreeBytes,
      )
      this.#openLogs.set(name, opened)
      return opened
    } catch (error) {
      const location = { log: context.log, directory: this.directory, readFreeBytes: this.#readFreeBytes }
      throw reportNamedLogFailure(observer, 'open', location, error)
    }
  }

  /** @internal */
  listLogs(): string[] {
    this.#assertUsable(this.directory, 'list the logs')
    return [...this.#recovered.content.logs.keys()].sort()
  }

  /** @internal */
  removeLog(name: string, options: StoredLogOptions): void {
    const { content, groups } = this.#recovered
    const { observer = this.#options.observer } = options
    const failpoints = resolveFailpoints(options.failpoints ?? this.#options.failpoints)
    const log = content.nameOf(name)
    try {
      this.#assertNotOpen(name, 'remove')
      const state = content.logs.get(name) ?? this.#notFound(name)
      const id = content.publicIdOf(state)
      groups.assertStateClosed(id)
      this.#shared.remove(state, this.#shared.writerFor(log, state, failpoints))
      groups.delete(id)
    } catch (error) {
      throw reportNamedLogFailure(observer, 'remove', { log, directory: this.directory }, error)
    }
    for (const each of new Set([observer, this.#options.observer])) notify(() => each?.onRemove?.({ log }))
  }

  /**
   * Closes the logs that are still open, which flushes them, and then the journal. It releases the lock even if a flush
   * throws. Idempotent.
   *
   * A poisoned journal keeps its lock until a write that is still in flight has ended. Until then, opening it throws
   * `LogLockedError`, so reopen with backoff.
   */
  close(): void {
    this.#end('close')
  }

  /**
   * Releases the logs, the files and the lock without flushing, as SIGKILL would. If a write has failed, the lock can
   * remain a little longer, as after {@link close}. Idempotent.
   */
  abort(): void {
    this.#end('abort')
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  #end(mode: 'close' | 'abort'): void {
    if (this.#isClosed) return
    const { journal, groups } = this.#recovered
    const { observer } = this.#options
    const context = { log: this.directory, store: 'environment' } as const
    this.#shared.guard.assertOutside(mode)
    this.#isClosed = true
    this.#shared.stop()
    groups.release()
    journal.failpoints.releaseHolds()
    // Stage the deferred operations of all logs first, so that closing the first log flushes them all.
    if (mode === 'close' && journal.failure === undefined) this.#shared.stageDeferred()
    const errors: unknown[] = []
    for (const log of this.#openLogs.values())
      try {
        log[mode]()
      } catch (error) {
        errors.push(error)
      }
    try {
      if (mode === 'abort' || journal.failure !== undefined) journal.abort()
      else journal.close()
    } catch (cause) {
      const error = this.#shared.writerFor(this.directory, undefined, undefined).failInDoubt(cause, 'close')
      errors.push(reportFailure(observer, { ...context, operation: 'close', error }))
    }
    const hasFailed = journal.failure !== undefined
    notify(() => observer?.onClose?.({ ...context, hasFailed, readFreeBytes: this.#readFreeBytes }))
    // Closing a log can fail without effect, and closing the journal can then lose the same commits. The
    // caller must learn of that loss, so prefer an error that is in doubt to the first one.
    if (errors.length > 0)
      throw errors.find((error) => error instanceof WriteFailedError && error.inDoubt) ?? errors[0]
  }

  #assertUsable(log: string, operation: string): void {
    if (this.#isClosed) throw new ClosedError('store', this.directory, { operation })
    assertNotPoisoned(this.#recovered.journal, log, operation)
  }

  #assertNotOpen(name: string, operation: string): void {
    this.#assertUsable(this.#recovered.content.nameOf(name), operation)
    if (this.#openLogs.has(name))
      throw new LogLockedError(`log "${name}" in ${this.directory}`, thisProcess())
  }

  #notFound(name: string): never {
    const message = `No log "${name}" found in ${this.directory}. Check the name. To create a log, pass \`create: true\``
    throw new LogNotFoundError(this.#recovered.content.nameOf(name), message)
  }
}

function recover(directory: Path, options: SharedJournalOptions): Recovered {
  const { create = false, allowUnlocked, failpoints, observer } = options
  const name = directory.absolute
  const context = { log: name, store: 'environment' } as const
  const report = backgroundReporter(observer, context)
  const lock = claimJournal(directory, {
    log: name,
    kind,
    create,
    allowUnlocked,
    uniformBytes: () => options.segmentBytes ?? fullSegmentBytes(directory),
    segmentBytes: undefined,
    segmentSummary: () => encodeSummary(0, []),
    report,
  })
  try {
    const path = guardDirectory(directory)
    const found = findJournal(path, { log: name, kind })
    const content: SharedContent = new SharedContent(found, {
      name,
      readSegment: (...range) => journal.read(...range),
      free: (sequence) => journal.free(sequence),
      discardIndexesIfWrong: (segment) => discardIndexesIfWrong(content, journal, segment),
    })
    const loss = locateEntries(content, found, new SegmentReader(path, found.journalId))
    if (loss?.isFileMissing && !options.allowMissingSegments) {
      const detail = 'a segment is missing, so the journal opens only with `allowMissingSegments`'
      throw corruptEntriesError({ log: name }, detail, { cause: loss.error })
    }
    const groups = new GroupDirectories(directory, content, report)
    const values = new ValueFiles(path, name, report)
    const journal: Journal = new Journal(found, {
      directory: path,
      log: name,
      kind,
      lock,
      needed: new Set(content.segments.sealed.keys()),
      allowMissingSegments: true,
      hasUniformFiles: true,
      segmentSummary: () => encodeSummary(content.nextId, [...content.logs.values()]),
      tailIndex: content.segments.tailIndex,
      files: values,
      failpoints,
      sites: journalLogSites,
      report,
    })
    try {
      // This must follow the rewrite of the tail. Until then, a crash could revert to an older value file.
      values.removeOrphans(content.valueFiles)
      groups.recover()
    } catch (error) {
      journal.abort()
      throw error
    }
    if (loss !== undefined) reportFailure(observer, { ...context, operation: 'read', error: loss.error })
    const { discardedTail } = found
    return { name, directory: path, groups, journal, content, values, failpoints, report, discardedTail }
  } catch (error) {
    lock.release()
    throw error
  }
}

/**
 * Opens the log `name` in a shared journal. In errors and metrics, the log is called `DIRECTORY#name`. Creating a log
 * blocks for one flush.
 *
 * @param name 1 to 200 letters, digits or any of `_ . : / -`.
 * @throws {LogNotFoundError} If the log does not exist and `create` is not set.
 * @throws {LogLockedError} If the log is already open.
 * @throws {WriteFailedError} If the log cannot be created, as on a full disk.
 * @throws {ClosedError | PoisonedError} If the journal is closed or poisoned.
 * @throws {InvalidArgumentError} If the name or an option is invalid.
 */
export function openSharedLog(
  journal: SharedJournal,
  name: string,
  options: SharedLogOptions = {},
): LogStore {
  return openGroupLog(journal, name, options).log
}

/**
 * Like {@link openSharedLog}, and also returns the directory for the log's snapshots and state.
 * @param onEnd Called when the log is closed or aborted, also by its journal.
 */
export function openGroupLog(
  journal: SharedJournal,
  name: string,
  options: SharedLogOptions,
  onEnd?: () => void,
): { readonly log: LogStore; readonly home: Path } {
  checkStoreOptions(options, sharedLogOptionNames)
  checkJournal(journal)
  checkLogName(name)
  const log = journal.openLog(name, options, onEnd)
  return { log, home: journal.directoryOf(log) }
}

/**
 * Returns the names of the logs in a shared journal, sorted, whether they are open or not.
 *
 * @throws {ClosedError | PoisonedError} If the journal is closed or poisoned.
 */
export function listSharedLogs(journal: SharedJournal): string[] {
  checkJournal(journal)
  return journal.listLogs()
}

/**
 * Deletes the closed log `name` with all its entries and metadata, in one commit that is durable on return. It works on
 * a full disk. The metrics drop the log's series.
 *
 * The call then deletes the snapshots that `openShared` has stored for the log, and **everything in its
 * `stateDirectory`**. If that fails, the observer is told, and the next open of the journal tries again. A later log
 * of the same name never sees those files.
 *
 * **The vote is deleted too.** Remove a log only once this node has left its group for good.
 *
 * @throws {LogNotFoundError} If the log does not exist.
 * @throws {LogLockedError} If the log is open, or the key-value store in its `stateDirectory`.
 * @throws {WriteFailedError} If the write fails. Unless it is in doubt, the log is unchanged.
 * @throws {ClosedError | PoisonedError} If the journal is closed or poisoned.
 */
export function removeSharedLog(journal: SharedJournal, name: string, options: StoredLogOptions = {}): void {
  checkStoreOptions(options, ['failpoints', 'observer'])
  checkJournal(journal)
  checkLogName(name)
  journal.removeLog(name, options)
}

function checkJournal(journal: unknown): void {
  if (journal instanceof SharedJournal) return
  throw new InvalidArgumentError(
    'journal',
    'Invalid journal: expected an instance returned by SharedJournal.open',
  )
}
