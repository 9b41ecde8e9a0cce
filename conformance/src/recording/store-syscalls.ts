/** Describes the system calls on a store's files as places at which to inject an error. */
import { dirname } from 'node:path'
import type { DiskState } from 'holdfast/internal/disk'
import { storeName } from '../trace/disk-image.ts'
import type { Recorder } from '../trace/recorder.ts'
import { queryCalls } from '../trace/strace.ts'
import { type SyscallEffect, syscallEffects } from '../trace/syscall-replayer.ts'
import type { TracedCall } from '../trace/traced-call.ts'
import { isOpening } from './phases.ts'

/** A copy in the kernel counts as a write, so that its failure has the same cause with every system call. */
export type Effect = Exclude<SyscallEffect, 'copy'> | 'query'

function effectOf({ name, args }: Pick<TracedCall, 'name' | 'args'>): Effect | undefined {
  const effect = queryCalls.includes(name) ? 'query' : syscallEffects.get(name)
  if (effect !== 'copy') return effect
  return name !== 'ioctl' || args[1]?.includes('FICLONE') ? 'write' : undefined
}

/** A system call on one of the store's files. */
export interface StoreSyscall {
  readonly name: string
  readonly effect: Effect | undefined
  readonly path: string
  readonly phase: string
  readonly at: number
  /** Approximates the place in the store's code, using the step's previous change to the file as context. */
  readonly site: string
  /** Its position among the calls of this name on this path, by all threads. */
  readonly nth: number
  /**
   * Whether the store may be using this call to discover its files while it opens. Such a call is a directory
   * listing, or a query by name such as `stat`.
   */
  readonly isProbe: boolean
  /** For a sync, returns the disk that its failure leaves. */
  readonly fail: (() => DiskState) | undefined
  /** Whether the call leaves the files unchanged. */
  readonly isPassive: boolean
  /** Whether it is a read, a query, or an open for reading only. */
  readonly isReading: boolean
  /** Whether it has found no file to read, or no further data. */
  readonly isEmpty: boolean
  /** The number of crash points that precede it. */
  readonly pointsBefore: number
  /** For a write, its range in the file. */
  readonly written: { readonly from: number; readonly to: number } | undefined
}

/** What the calls of each effect change. An `open` changes its directory only if it may create the file. */
const changedBy: Readonly<Partial<Record<Effect, 'file' | 'directory'>>> = {
  write: 'file',
  sync: 'file',
  resize: 'file',
  allocate: 'file',
  makeDirectory: 'directory',
  remove: 'directory',
  rename: 'directory',
  link: 'directory',
  symlink: 'directory',
}

export class SyscallDescriber {
  readonly #recorder: Recorder<unknown>
  readonly #counts = new Map<string, number>()
  /** The name of the step's latest call that has changed each path. */
  readonly #previousChanges = new Map<string, string>()

  constructor(recorder: Recorder<unknown>) {
    this.#recorder = recorder
  }

  startStep(): void {
    this.#previousChanges.clear()
  }

  /** Describes a finished call, which the recorder has just applied. */
  describe(
    { name, args, result = '' }: TracedCall,
    { path, at, pointsBefore }: Pick<StoreSyscall, 'path' | 'at' | 'pointsBefore'>,
  ): StoreSyscall {
    const { phase, replayer, roles } = this.#recorder
    const effect = effectOf({ name, args })
    // No closure may use `args` or `result`. The getter below would keep them, and so the whole line of the trace.
    const flags = effect === 'open' ? args.join() : ''
    const changed = flags.includes('O_CREAT') ? 'directory' : effect && changedBy[effect]
    const isPassive = changed === undefined
    const isListing = name === 'getdents64'
    const isReading = effect === 'query' || effect === 'read' || flags.includes('O_RDONLY')
    const returnsCount = effect === 'read' || isListing || name === 'copy_file_range' || name === 'sendfile'
    const isByName = effect === 'query' && args.some((argument) => argument.startsWith('"\\x'))
    const isProbe = isOpening(phase) && (isListing || (isByName && path !== storeName))
    const context =
      effect === 'sync'
        ? this.#previousChanges.get(path)
        : isProbe
          ? Math.min(this.#count(`${name} ${path} in step ${at}`), 3)
          : isPassive
    if (!isPassive) this.#previousChanges.set(path, name)
    if (changed === 'directory') this.#previousChanges.set(dirname(path), name)
    const { lastWriteEnd: to } = replayer
    return {
      name,
      effect,
      path,
      phase,
      at,
      get site() {
        return `${phase.replace('reopen', 'recovery')}: ${name} ${roles.ofPath(path)} ${context}`
      },
      nth: this.#count(`${name} ${path}`),
      isProbe,
      fail: effect === 'sync' ? replayer.failLastSync : undefined,
      isPassive,
      isReading,
      isEmpty: (isReading && result.startsWith('-1 ENOENT')) || (result === '0' && returnsCount),
      pointsBefore,
      written: effect === 'write' && Number(result) > 1 ? { from: to - Number(result), to } : undefined,
    }
  }

  #count(key: string): number {
    const count = (this.#counts.get(key) ?? 0) + 1
    this.#counts.set(key, count)
    return count
  }
}
