/** What the diagnosis knows about a crash, and how it tries other states of it. */
import { type DiskChange, type DiskState, partitionPoint, type Survivors } from 'holdfast/internal/disk'
import type { Effect } from '../recording/store-syscalls.ts'
import type { Frame } from '../trace/frames.ts'
import type { CrashPoint, TimelineMark } from '../trace/recorder.ts'
import type { Culprit, Verdict } from './verdict.ts'

/** An injected I/O error. */
export interface IoError {
  /** What the call that failed does, or `short write` for one that stored only a part of its bytes. */
  readonly failure: Effect | 'short write'
  readonly file: string
  readonly phase: string
  /** Whether the call was a read, a query, or an open for reading only. */
  readonly isReading: boolean
  /** Whether the step that met it ended as if nothing had happened. */
  readonly isIgnored: boolean
  /** Whether a call has timed out. The violation may instead name the error of a call that overlapped it. */
  readonly hasHung: boolean
  /** The numbers of the changes that the step would have synced without the error. */
  readonly missedSyncs: ReadonlySet<number>
  readonly culprit?: Culprit | undefined
}

/** The kill from which a history has restarted. */
interface EarlierKill {
  readonly point: CrashPoint<unknown>
  /** The numbers of the changes that the interrupted call would have synced. */
  readonly missedSyncs: ReadonlySet<number>
}

export type CrashName = CrashPoint<unknown>['stop'] | 'power failure'

/** Checks whether some kind of call nearly always changes the file with a role, or its name if `isName` is set. */
export type RoutineFiles = (role: string, isName: boolean) => boolean

export interface Crash {
  readonly point: CrashPoint<unknown>
  /** Whether the store has acknowledged any data by then. */
  readonly hasData: boolean
  /** The error that preceded the crash, if any. */
  readonly error?: IoError | undefined
  readonly earlierKill?: EarlierKill | undefined
  findRoutineFiles(): Promise<RoutineFiles>
  /** See {@link Culprit.findFrames}. */
  findFrames(mark: TimelineMark): Promise<Frame[]>
  /** Checks a kill at one of the point's siblings. */
  survivesKill(at: number): Promise<boolean>
  check(disk: DiskState, crash: CrashName, point: CrashPoint<unknown>): Promise<Verdict>
}

export async function checkState({ point, check }: Crash, survivors: Survivors): Promise<Verdict> {
  const isKill = point.disk.pending().every(({ number }) => survivors.get(number) === 'whole')
  const disk = isKill ? point.disk : point.disk.afterPowerLoss(survivors)
  return { ...(await check(disk, isKill ? point.stop : 'power failure', point)), disk }
}

export const toCulprit = (crash: Crash, mark: TimelineMark | undefined): Culprit | undefined =>
  mark?.path === undefined ? undefined : { mark, findFrames: () => crash.findFrames(mark) }

/** Checks whether a change is unsynced only because an earlier fault has cut its call short. */
export const hasMissedSync = ({ earlierKill, error }: Crash, { number }: DiskChange): boolean =>
  [earlierKill, error].some((fault) => fault?.missedSyncs.has(number))

/** Tells an explicit change of size from a write, because a store orders it with separate code. */
export function describeChange({ point }: Crash, change: DiskChange): string {
  const isResize = change.kind === 'size' ? change.isExplicit : change.kind === 'data' && change.isTruncation
  return point.roles.ofChange(change, isResize ? 'resize of' : 'write to')
}

/** Finds the mark of the call that made `change`. Marks are ordered by their first change. */
export function markOf(marks: readonly TimelineMark[], { number }: DiskChange): TimelineMark | undefined {
  for (let at = partitionPoint(marks, ({ firstChange }) => firstChange <= number) - 1; at >= 0; at--)
    if (marks[at]?.kind === 'write' || marks[at]?.kind === 'directory') return marks[at]
  return undefined
}
