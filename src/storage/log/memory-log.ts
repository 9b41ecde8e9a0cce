import { freeBytesReader } from '../../base/files/index.ts'
import { checkStoreOptions, resolveFailpoints } from '../../base/index.ts'
import { SimulatedDisk } from '../../disk/index.ts'
import { openJournalBackend } from './single/open-log.ts'
import { StoredLog, type StoredLogOptions } from './stored-log.ts'

/** Options of {@link MemoryLog}. */
export interface MemoryLogOptions extends StoredLogOptions {
  /** The log's name in errors and metrics. Default: `log`. */
  readonly name?: string | undefined
  /** The disk of an earlier `MemoryLog`, to reopen it. Default: a new disk. */
  readonly disk?: SimulatedDisk | undefined
}

/** Shorthand for tests: the real log, with small segments, in `/log` on a {@link SimulatedDisk}. */
export class MemoryLog extends StoredLog {
  readonly disk: SimulatedDisk

  /** @throws {LogLockedError} If the log on `disk` is open. */
  constructor(options: MemoryLogOptions = {}) {
    checkStoreOptions(options, ['name', 'disk', 'failpoints', 'observer'])
    const { disk = new SimulatedDisk(), name = 'log', observer } = options
    const failpoints = resolveFailpoints(options.failpoints)
    const startedAt = performance.now()
    super(
      openJournalBackend('/log', {
        name,
        failpoints,
        observer,
        fileSystem: disk,
        create: true,
        segmentBytes: 65_536,
      }),
      { ...options, failpoints },
      startedAt,
      freeBytesReader('/log', disk),
    )
    this.disk = disk
  }

  /** Simulates a power failure, closes this log, and returns the recovered one, with the same options. */
  crash(options: Omit<MemoryLogOptions, 'disk'> = {}): MemoryLog {
    const disk = this.disk.crash()
    // Pending writes must not be acknowledged after the power has failed.
    this.disk.onCall = () => ({ kind: 'error', code: 'EIO' })
    this.abort()
    const { name = this.name, observer = this.observer, failpoints = this.failpoints } = options
    return new MemoryLog({ ...options, name, observer, failpoints, disk })
  }
}
