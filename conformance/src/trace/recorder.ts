/** Turns a trace into crash points and a timeline. */

import type { ChangeOrigin, Content, DiskState } from 'holdfast/internal/disk'
import { escapeLine } from '../core/terminal.ts'
import { type CallPosition, type CallShape, shapeOf, type WantedCall } from './call-position.ts'
import { FileRoles } from './file-roles.ts'
import { Budget } from './limits.ts'
import { isStoppingCall } from './mapped-files.ts'
import { formatOrigin } from './origin.ts'
import { SyscallReplayer, type SyscallReplayerOptions, syscallEffects } from './syscall-replayer.ts'
import { parseDescriptorPath, type TracedCall } from './traced-call.ts'

export interface TimelineMark {
  /** A `fault` is an injected I/O error. */
  readonly kind: 'call' | 'acknowledgement' | 'write' | 'sync' | 'directory' | 'fault' | 'crash'
  /** The file, or `undefined` for a call to the store. */
  readonly path?: string | undefined
  readonly text: string
  readonly phase: string
  /** The number of the first disk change at or after this mark. */
  readonly firstChange: number
  readonly fate?: 'lost' | 'torn' | undefined
}

/** A point at which the store can crash. `T` describes the writes that it has acknowledged by then. */
export interface CrashPoint<T> {
  /**
   * Approximates the place in the store's code that produced this point, from the phase, the system call, the
   * role of its file and the unsynced changes. Read it only after the recording has ended, because the role
   * of a file depends on later calls.
   */
  readonly site: string
  readonly phase: string
  readonly isAcknowledgement: boolean
  readonly disk: DiskState
  readonly promises: T
  readonly roles: FileRoles
  /**
   * The word that reports use for a crash at this point that loses no change. It is normally `kill`. It is
   * `crash` if a real kill might not reproduce the failure, although a power failure could. That applies if
   * the store maps files, because the snapshots of those files race with its threads, or if it reads the
   * kernel's boot ID (see `LMDB_RESTORE`).
   */
  readonly stop: 'kill' | 'crash'
  /** All points of its recording, in order. */
  readonly siblings: readonly CrashPoint<T>[]
  /**
   * One item for each close of the store that has begun by this point. `before` is the last crash point
   * before the close, and `after` is the last one during it, or `before` again if there is none.
   */
  readonly closes: readonly { readonly before: CrashPoint<T>; after: CrashPoint<T> }[]
  marks(): TimelineMark[]
}

/** A change to a directory. */
export interface NameChange {
  readonly origin: ChangeOrigin
  readonly phase: string
  /** The number of crash points that precede it. */
  readonly pointsBefore: number
}

/** A point describes only this many unsynced changes, so that its cost does not grow with their number. */
export const maxRecentChanges = 32

export class Recorder<T> {
  readonly points: CrashPoint<T>[] = []
  readonly replayer: SyscallReplayer
  readonly roles: FileRoles
  readonly nameChanges: NameChange[] = []
  /** The calls behind the changes and faults of this recording. A write through a mapping has none. */
  readonly calls: Map<TimelineMark, CallPosition> = new Map()
  /** The activity of the store, such as `append` or `recovery`. */
  phase = 'creation'
  readonly #marks: TimelineMark[]
  readonly #budget = new Budget()
  readonly #shapes: CallShape[] = []
  #lastCall: CallPosition | undefined
  /** Whether the disk has changed since the last crash point. */
  #isPointDue = false
  #readsBootId = false
  #closes: CrashPoint<T>['closes'] = []
  #currentClose: { after: CrashPoint<T> } | undefined
  readonly #promises: () => T

  /** @param origin The crash from which the store restarts, if any. */
  constructor(options: SyscallReplayerOptions, promises: () => T, origin?: CrashPoint<T>) {
    this.replayer = new SyscallReplayer(options)
    this.roles = new FileRoles(origin?.roles)
    this.#promises = promises
    this.#marks = origin?.marks() ?? []
    if (origin === undefined) return
    this.#closes = origin.closes
    this.phase = 'recovery'
    this.mark('crash', 'crash')
  }

  /**
   * Applies a system call. Returns its path if it concerns the store.
   *
   * @throws {TooLargeError} If the recording has too many calls, or they write too much.
   */
  apply(call: TracedCall): string | undefined {
    const { replayer, phase } = this
    if (call.snapshot !== undefined) this.applySnapshot(call.snapshot)
    this.#readsBootId ||= parseDescriptorPath(call.args[0]) === '/proc/sys/kernel/random/boot_id'
    const path = replayer.pathOf(call)
    this.#lastCall = path !== undefined && call.result !== undefined ? this.#count(call, path) : undefined
    const firstChange = replayer.disk.changeCount
    for (const disk of replayer.apply(call)) {
      const change = disk.pending(maxRecentChanges).find(({ number }) => number >= firstChange)
      const kind =
        change === undefined || syscallEffects.get(call.name) === 'sync'
          ? 'sync'
          : change.kind === 'name'
            ? 'directory'
            : 'write'
      const text =
        change === undefined || kind === 'sync' ? `${call.name} ${path ?? ''}` : formatOrigin(change.origin)
      // Stored causes name the link of a file from O_TMPFILE as a change to ".".
      this.#addMarkOfCall({
        kind,
        path: (replayer.namesTemporaryFile(call) ? undefined : path) ?? '.',
        text,
        phase,
        firstChange,
      })
      if (change !== undefined && kind === 'directory') {
        this.roles.observe(change.origin, call.args)
        this.nameChanges.push({ origin: change.origin, phase, pointsBefore: this.points.length })
      }
      // Without the latest mapped writes, this is not the state that a kill would leave.
      if (replayer.mappedPath !== undefined && !isStoppingCall(call)) this.#isPointDue = true
      else this.addPoint(call.name, false, disk, path)
    }
    return path
  }

  /** Returns the call behind one of this recording's marks, for a replay to find. */
  findCall(mark: TimelineMark): WantedCall | undefined {
    const position = this.calls.get(mark)
    const { path = '' } = position?.calls[position.at] ?? {}
    return position && { ...position, hasVariableName: this.roles.ofPath(path) !== path }
  }

  #count(call: TracedCall, path: string): CallPosition {
    this.#budget.spend(1, 'system calls', path)
    return { calls: this.#shapes, at: this.#shapes.push(shapeOf(call, path)) - 1 }
  }

  #addMarkOfCall(mark: TimelineMark): void {
    this.#marks.push(mark)
    if (this.#lastCall !== undefined) this.calls.set(mark, this.#lastCall)
  }

  /** Applies the writes through mappings. They share one crash point, because their order is unknown. */
  applySnapshot(snapshot: ReadonlyMap<string, Content>): void {
    const { replayer, phase } = this
    let firstChange = replayer.disk.changeCount
    for (const path of replayer.applySnapshot(snapshot)) {
      this.#marks.push({ kind: 'write', path, text: `mapped writes to ${path}`, phase, firstChange })
      firstChange = replayer.disk.changeCount
      this.#isPointDue = true
    }
    if (this.#isPointDue && !replayer.isBehind(snapshot)) this.addPoint('mmap', false)
  }

  startClose(): void {
    const before = this.points.at(-1)
    if (before === undefined) return
    this.#closes = [...this.#closes, { before, after: before }]
    this.#currentClose = this.#closes.at(-1)
  }

  endClose(): void {
    this.#currentClose = undefined
  }

  mark(kind: 'call' | 'acknowledgement' | 'crash', text: string): void {
    this.#marks.push({ kind, text, phase: this.phase, firstChange: this.replayer.disk.changeCount })
  }

  /** Notes that the call which was applied last has met an injected fault. */
  markFault(text: string, path: string): void {
    const firstChange = this.replayer.disk.changeCount
    this.#addMarkOfCall({ kind: 'fault', path, text, phase: this.phase, firstChange })
  }

  /** @param path The file on which the system call `name` operated, if any. */
  addPoint(
    name: string,
    isAcknowledgement: boolean,
    disk: DiskState = this.replayer.disk,
    path = '',
  ): CrashPoint<T> {
    const { phase, roles } = this
    const describeSite = (): string => {
      // Omit old directory changes, because they accumulate if a store never syncs its directory.
      const unsynced = disk
        .pending(maxRecentChanges)
        .filter(({ kind, number }) => kind !== 'name' || number >= disk.committedCount || isAcknowledgement)
      const changes = new Set(unsynced.map((change) => roles.ofChange(change)))
      return `${phase}: ${name} ${roles.ofPath(path)}, ${[...changes].sort()}`
    }
    let site: string | undefined
    const markCount = this.#marks.length
    const point: CrashPoint<T> = {
      phase,
      isAcknowledgement,
      disk,
      roles,
      promises: this.#promises(),
      stop: this.#readsBootId || this.replayer.mappedPath !== undefined ? 'crash' : 'kill',
      siblings: this.points,
      closes: this.#closes,
      get site() {
        site ??= describeSite()
        return site
      },
      marks: () => this.#marks.slice(0, markCount),
    }
    this.points.push(point)
    if (this.#currentClose) this.#currentClose.after = point
    this.#isPointDue = false
    return point
  }

  /**
   * Compares the model with the real files. Returns why the recording is unreliable, if it is.
   *
   * @param uncertain Paths that may differ, because the trace ends during a call that changes them.
   */
  findBlindSpot(real: DiskState, uncertain: readonly string[] = []): string | undefined {
    const { disk, unsupported } = this.replayer
    if (unsupported !== undefined)
      return `the store ${escapeLine(unsupported)}, which the trace cannot follow`
    const [expected, actual] = [hashFiles(disk), hashFiles(real)]
    const differing = [...expected.keys(), ...actual.keys()].find(
      (path) => expected.get(path) !== actual.get(path) && !uncertain.includes(path),
    )
    return (
      differing && `${escapeLine(differing)} changed without a recorded call, or after the store was closed`
    )
  }
}

const hashFiles = (disk: DiskState): Map<string, string> =>
  new Map(
    Array.from(disk.paths(), ({ path, node }) => [path, disk.contentOf(node)?.hash().toString('hex') ?? '']),
  )
