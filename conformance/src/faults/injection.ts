/** Aims a fault at one system call of a recorded run, and finds out which call it has tested. */
import { join } from 'node:path'
import type { DiskState } from 'holdfast/internal/disk'
import { seeded } from '../core/draw.ts'
import { choicesForAction } from '../core/run.ts'
import { largeValueBytes } from '../core/values.ts'
import type { Fault } from '../intercept/aim.ts'
import { correctModel } from '../trace/disk-image.ts'
import { copyFailedWrites } from '../trace/mapped-writes.ts'
import { queryCalls } from '../trace/strace.ts'
import { syscallEffects } from '../trace/syscall-replayer.ts'
import { type Sample, shuffle } from './crash-states.ts'
import { isOpening, placeOf } from './diagnose.ts'
import { type Recording, type Scope, type StoreSyscall, scopes, type Tampering } from './recording.ts'
import { messageSink } from './storage-process.ts'

export interface Injection {
  readonly site: string
  readonly fault: Fault
  readonly call: StoreSyscall
  readonly baseline: Recording
}

/** One run with a fault. Its index selects one of the {@link scopes}. */
export type Attempt = Sample<Injection>

const stepsAfterFault = 4

/** One pool thread makes Node's asynchronous calls countable, because strace counts per thread. */
const oneThread = ['-E', 'UV_THREADPOOL_SIZE=1']
export const noFault: Tampering = { strace: () => oneThread, queries: queryCalls }

const errors: Readonly<Record<string, Fault>> = {
  sync: 'EIO',
  read: 'EIO',
  query: 'EIO',
  remove: 'EIO',
  resize: 'EIO',
  open: 'EMFILE',
  write: 'ENOSPC',
  rename: 'ENOSPC',
  allocate: 'ENOSPC',
  makeDirectory: 'ENOSPC',
  link: 'ENOSPC',
  symlink: 'ENOSPC',
}

export const effectOf = ({ name }: StoreSyscall): string =>
  queryCalls.includes(name) ? 'query' : `${syscallEffects.get(name)}`

const middleOf = ({ written }: StoreSyscall): number =>
  written ? Math.ceil((written.from + written.to) / 2) : 0

export function listInjections(baseline: Recording): Injection[] {
  const { syscalls, scenario } = baseline
  /** The highest offset that each step has written so far, and the number of bytes. */
  const [ends, bytes] = [new Map<number, number>(), new Map<number, number>()]
  return syscalls.flatMap((call, at) => {
    // A write is a spill if the same step writes again at once from the same site, as when a buffer
    // overflows. A spill counts as a site of its own, because it runs different code than the final flush,
    // and leaves a partial record in the file.
    const next = syscalls[at + 1]
    const isSpill = call.written !== undefined && next?.site === call.site && next.at === call.at
    // Under strace, a limit on the size of files cuts only the first write that crosses it.
    const end = ends.get(call.at) ?? 0
    const canBeCut = call.address ? call.written : call.at >= scenario.from && middleOf(call) > end
    ends.set(call.at, Math.max(end, call.written?.to ?? 0))
    // A large record may take another path through the store, with a sync of its own.
    const isLarge = call.fail !== undefined && (bytes.get(call.at) ?? 0) >= largeValueBytes / 2
    if (call.written) bytes.set(call.at, (bytes.get(call.at) ?? 0) + call.written.to - call.written.from)
    const variant = isSpill ? ',spill' : isLarge && !isOpening(call.phase) ? ',large' : ''
    return [errors[effectOf(call)], canBeCut ? ('short write' as const) : undefined]
      .filter((fault) => fault !== undefined)
      .map((fault) => ({ site: `${fault} ${call.site}${variant}`, fault, call, baseline }))
  })
}

export const scopeOf = ({ index = 0 }: Attempt): Scope => scopes[index] ?? 'all'

/**
 * Whether the history continues well beyond the step at which the fault is aimed. The fault can then still
 * hit a system call that occurs later than it did in the baseline, the run without a fault.
 */
const runsOn = ({ point, seed }: Attempt): boolean => seed % 4 === 0 && !isMappedSync(point)

export const lastStepOf = (attempt: Attempt): number =>
  attempt.point.call.at + stepsAfterFault + (runsOn(attempt) ? Math.max(0, attempt.point.call.at) : 0)

export function tamperingFor(attempt: Attempt): Tampering {
  const { fault, call, baseline } = attempt.point
  const steps = baseline.scenario.steps.slice(0, lastStepOf(attempt) - baseline.scenario.from + 1)
  if (call.address !== undefined) {
    const aimed = { fault, address: call.address, paths: [...baseline.addressedPaths] }
    return { baseline, request: { hasExternalFaults: true, steps, fault: aimed } }
  }
  const scope = scopeOf(attempt)
  const paths = scope === 'path' ? [call.path] : [...baseline.paths]
  const { ordinal } = call.positions[scope]
  // A trace that is filtered by path, or lacks writes through a mapping, can be checked only at its end.
  // Crash right after the step with the fault, because later writes might mask an ignored error.
  const stopsEarly = (scope !== 'all' || baseline.recorder.replayer.mappedPath) && !runsOn(attempt)
  return {
    strace: (root) => [
      ...oneThread,
      ...(fault === 'short write' ? [] : ['-e', `inject=${call.name}:error=${fault}:when=${ordinal}`]),
      ...(scope === 'all' ? [] : [messageSink, ...paths.map((path) => join(root, path))]).flatMap((path) => [
        '-P',
        path,
      ]),
    ],
    queries: queryCalls.filter((name) => name === call.name),
    baseline,
    request: {
      hasExternalFaults: true,
      killsOnCrash: true,
      steps: [...steps, choicesForAction('crash')],
      crashAt: stopsEarly ? call.at + 1 : undefined,
      sizeLimit: fault === 'short write' ? { at: call.at, bytes: middleOf(call) } : undefined,
    },
  }
}

/**
 * Checks whether the call is a sync that covers writes through a memory mapping. Seeing those writes requires
 * stopping the store at each call, and strace cannot both stop at a call and fail it. So only the baseline,
 * the run without a fault, shows which writes the sync covers.
 */
const isMappedSync = ({ call, baseline }: Injection): boolean =>
  baseline.recorder.replayer.mappedPath !== undefined &&
  (call.fail?.().pending() ?? []).some(({ hasFailed, text }) => hasFailed && text.startsWith('mmap '))

/**
 * Checks whether the same step repeats this system call on the same file later. A filtered or otherwise
 * incomplete trace is checked only at its end, and by then the later call may have masked an ignored error.
 */
const isRepeatedInStep = ({ call, baseline }: Injection): boolean =>
  call !==
  baseline.syscalls.findLast(
    ({ at, name, path }) => at === call.at && name === call.name && path === call.path,
  )

/**
 * Picks an occurrence and a scope in which strace can select it, preferably early but with data at stake.
 *
 * @param misses The earlier attempts at this site that hit another call, or none.
 */
export function aim(members: readonly Injection[], misses: readonly Attempt[], seed: number): Attempt {
  const costOf = (attempt: Attempt): number => {
    const { point, index = 0 } = attempt
    const { call, fault, baseline } = point
    const scope = scopeOf(attempt)
    // Only strace counts calls to select one, and it does not select a short write.
    const isCounted = call.address === undefined && fault !== 'short write'
    if (scope !== 'all' && (!isCounted || call.name === 'msync')) return Number.POSITIVE_INFINITY
    const isShadowed = isCounted && call.positions[scope].isShadowed
    // Runtimes read and write pipes at times that vary.
    const isNoisy = scope === 'all' && isCounted && /^(read|write)$/.test(call.name)
    const mayBeMasked = (scope !== 'all' || isMappedSync(point)) && isRepeatedInStep(point)
    const hasData =
      (baseline.recorder.points[call.pointsBefore - 1]?.promises ?? baseline.scenario).oracle.acknowledged > 0
    const similar = misses.filter((miss) => miss.index === index)
    return (
      100 * Number(isShadowed) +
      20 * similar.length +
      10 * (Number(isNoisy) + Number(!hasData) + Number(similar.some((miss) => miss.point === point))) +
      4 * (index + Number(mayBeMasked)) +
      // The earlier a call is, the less two runs can differ before it.
      Math.min(misses.length, 2) * Math.log2(2 + call.at - baseline.scenario.from) +
      (call.at < 3 ? 2 : Number(call.at > 20))
    )
  }
  const attempts = shuffle(members, seeded(seed)).flatMap((point) =>
    scopes.map((_, index) => ({ point, seed, index })),
  )
  const costs = attempts.map(costOf)
  return attempts[costs.indexOf(Math.min(...costs))] as Attempt
}

/** Returns the call of the baseline that a run has tested, if any. It need not be the intended one. */
export function findTested(run: Recording, attempt: Attempt, hit: StoreSyscall): Injection | undefined {
  const { call: aimed, fault, baseline } = attempt.point
  // The site of an exactly aimed call can still differ, if overlapping calls have changed places.
  if (hit.address !== undefined && hit.phase === aimed.phase) return attempt.point
  const all = listInjections(baseline).filter(
    (other) => other.fault === fault && other.call.name === hit.name,
  )
  // A timer can move a call to another step.
  const twin = all.find(
    ({ call }) =>
      call.path === hit.path && call.nth === hit.nth && placeOf(call.phase) === placeOf(hit.phase),
  )
  const similar = [attempt.point, ...all].find(({ call }) => call.site === hit.site)
  const tested = twin?.call === aimed || twin?.call.site === hit.site ? twin : similar
  const isComplete = scopeOf(attempt) === 'all' && !run.blindSpot
  if (!tested || !hit.fail || !run.hasIgnoredFault || isComplete) return tested
  // An ignored failure of a sync shows only if we know what it lost, and no later step has masked that.
  if (hit.at !== aimed.at || (runsOn(attempt) && tested.site !== attempt.point.site)) return undefined
  if (isMappedSync(tested)) {
    const mayRepair = (call: StoreSyscall) =>
      effectOf(call) === 'rename' || (call.written && call.path === hit.path)
    const isAsInBaseline = tested === twin && twin.call.at === hit.at && !runsOn(attempt)
    return isAsInBaseline && !run.syscalls.slice(run.syscalls.indexOf(hit)).some(mayRepair) ? twin : undefined
  }
  const { syncedFiles, unsupported } = run.recorder.replayer
  const isHidden = scopeOf(attempt) !== 'all' && baseline.hasPathlessSync
  return syncedFiles.size > 0 && unsupported === undefined && !isHidden ? tested : undefined
}

/** Returns the disk at the end of a run, with as many of its unsynced changes as the trace can vouch for. */
export function finalDisk(run: Recording, attempt: Attempt, tested: Injection | undefined): DiskState {
  const { disk, files, blindSpot, hasIgnoredFault } = run
  const scope = scopeOf(attempt)
  if (tested?.call.fail && isMappedSync(tested) && hasIgnoredFault)
    return copyFailedWrites(tested.call.fail(), files)
  if (scope !== 'all' && attempt.point.baseline.hasPathlessSync) return files
  return blindSpot || scope === 'path' ? correctModel(disk, files) : disk
}
