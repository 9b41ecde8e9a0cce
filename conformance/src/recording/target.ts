import type { FileSystemModel } from 'holdfast/internal/disk'
import type { Kind } from '../core/adapter.ts'

/** `node` intercepts `node:fs` in the store's process. `strace` sees every system call, but needs Linux. */
export type RecorderName = 'node' | 'strace'

/** The store under test, identified by its adapter's module URL so that child processes can load it. */
export interface Target {
  readonly kind: Kind
  readonly adapterUrl: string
  /** Limits the crash states to those that this model allows. Default: `posix`. */
  readonly fileSystem?: FileSystemModel | undefined
  /** What records the store's calls. Default: `strace`. See `choose-recorder.ts`. */
  readonly recorder?: RecorderName | undefined
  /** Whether strace takes over as soon as the store does something that the `node` recorder cannot see. */
  readonly fallsBackToStrace?: boolean | undefined
}
