/** Aims a fault at one system call of a recorded run, and finds out which call it has tested. */
import { join } from 'node:path'
import type { DiskState } from 'holdfast/internal/disk'
import { seeded } from '../core/draw.ts'
import { hasLargeValue } from '../core/draw-steps.ts'
import { choicesForAction } from '../core/run.ts'
import { largeValueBytes } from '../core/values.ts'
import type { Fault } from '../intercept/aim.ts'
import type { RunRequest } from '../recording/child.ts'
import { placeOf } from '../recording/phases.ts'
import { Recording, type Tampering } from '../recording/recording.ts'
import { messageSink } from '../recording/storage-process.ts'
import type { Effect, StoreSyscall } from '../recording/store-syscalls.ts'
import { type Scope, type StraceOptions, scopes } from '../recording/strace-tracer.ts'
import { decodeSamples, encodeSample, shuffle } from '../trace/crash-states.ts'
import { correctModel } from '../trace/disk-image.ts'
import { copyFailedWrites } from '../trace/mapped-writes.ts'
import { queryCalls } from '../trace/strace.ts'
import type { CallAddress } from '../trace/traced-call.ts'

export interface Injection {
  readonly site: string
  readonly fault: Fault
  readonly call: StoreSyscall
  readonly baseline: Recording
}

/** One run with a fault. */
export interface Attempt {
  readonly injection: Injection
  /** Determines the crash states and the calls that follow the fault, and whether a failed store is closed. */
  readonly seed: number
  readonly scope: Scope
  /**
   * Whether the history continues well beyond the step at which the fault is aimed. The fault can then still
   * hit a system call that occurs later than it did in the baseline, the run without a fault.
   */
  readonly runsOn: boolean
}

const stepsAfterFault = 4
const runsPerOpen = 6

/** One pool thread makes Node's asynchronous calls countable, because strace counts per thread. */
const oneThread = ['-E', 'UV_THREADPOOL_SIZE=1']
export const noFault: { readonly strace: StraceOptions } = {
  strace: { args: () => oneThread, queries: queryCalls },
}

const errors: Readonly<Record<Effect, Fault | undefined>> = {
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
  // These change no file.
  map: undefined,
  changeDirectory: undefined,
  duplicate: undefined,
  seek: undefined,
  // A store that changes a file with one of these cannot be recorded.
  opaque: undefined,
}

const middleOf = ({ written }: StoreSyscall): number =>
  written ? Math.ceil((written.from + written.to) / 2) : 0

export function listInjections(baseline: Recording): Injection[] {
  const { syscalls, scenario, tracer, events } = baseline
  /** The highest offset that each step has written so far, and the number of bytes. */
  const [ends, bytes] = [new Map<number, number>(), new Map<number, number>()]
  const largeSteps = new Set(
    events.flatMap((event) => (event.kind === 'started' && hasLargeValue(event.action) ? event.at : [])),
  )
  const largeSyncs = new Set<string>()
  return syscalls.flatMap((call, at) => {
    // A write is a spill if the same step writes again at once from the same site, as when a buffer
    // overflows. A spill counts as a site of its own, because it runs different code than the final flush,
    // and leaves a partial record in the file.
    const next = syscalls[at + 1]
    const isSpill = call.written !== undefined && next?.site === call.site && next.at === call.at
    // Under strace, a limit on the size of files cuts only the first write that crosses it.
    const end = ends.get(call.at) ?? 0
    const canBeCut = tracer.kind === 'node' ? call.written : call.at >= scenario.from && middleOf(call) > end
    ends.set(call.at, Math.max(end, call.written?.to ?? 0))
    // A large record may take another path through the store, with a sync of its own. That is the first sync of
    // each file after the record, because later ones belong to overlapping calls.
    const isAfterRecord = largeSteps.has(call.at) && (bytes.get(call.at) ?? 0) >= largeValueBytes / 2
    const isLarge = call.effect === 'sync' && isAfterRecord && !largeSyncs.has(`${call.at} ${call.path}`)
    if (isLarge) largeSyncs.add(`${call.at} ${call.path}`)
    if (call.written) bytes.set(call.at, (bytes.get(call.at) ?? 0) + call.written.to - call.written.from)
    const variant = isSpill ? ',spill' : isLarge ? ',large' : ''
    return [call.effect && errors[call.effect], canBeCut ? ('short write' as const) : undefined]
      .filter((fault) => fault !== undefined)
      .map((fault) => ({ site: `${fault} ${call.site}${variant}`, fault, call, baseline }))
  })
}

/** Encodes an attempt as fault parameters for a replay token. */
export function encodeAttempt({ injection, seed, scope, runsOn }: Attempt): number[] {
  const all = listInjections(injection.baseline)
  const point = all.find(
    ({ call, fault }) => call === injection.call && fault === injection.fault,
  ) as Injection
  return encodeSample(all, { point, seed, index: scopes.indexOf(scope) + (runsOn ? scopes.length : 0) })
}

/** Returns `undefined` if `baseline` has no call at the encoded site. */
export function decodeAttempt(baseline: Recording, faultParams: readonly number[]): Attempt | undefined {
  const [sample] = decodeSamples(listInjections(baseline), faultParams)
  if (sample === undefined) return undefined
  const { point: injection, seed, index = 0 } = sample
  return { injection, seed, scope: scopes[index % scopes.length] as Scope, runsOn: index >= scopes.length }
}

export const lastStepOf = ({ injection: { call }, runsOn }: Attempt): number =>
  call.at + stepsAfterFault + (runsOn ? Math.max(0, call.at) : 0)

function tamperingFor(attempt: Attempt, killsAtClose: RunRequest['killsAtClose']): Tampering {
  const { injection, seed, scope, runsOn } = attempt
  const { fault, call, baseline } = injection
  const { tracer, scenario } = baseline
  const faulted = { hasExternalFaults: true, closesAfterError: seed % 2 === 1, killsAtClose }
  const steps = scenario.steps.slice(0, lastStepOf(attempt) - scenario.from + 1)
  if (tracer.kind === 'node') {
    const aimed = { fault, address: tracer.addresses.get(call) as CallAddress, paths: [...tracer.paths] }
    return { baseline, request: { ...faulted, steps, fault: aimed } }
  }
  const paths = scope === 'path' ? [call.path] : [...tracer.paths]
  const ordinal = tracer.positions.get(call)?.[scope].ordinal
  // A trace that is filtered by path, or lacks writes through a mapping, can be checked only at its end.
  // Crash right after the step with the fault, because later writes might mask an ignored error.
  const stopsEarly = (scope !== 'all' || baseline.recorder.replayer.mappedPath) && !runsOn
  return {
    strace: {
      args: (root) => [
        ...oneThread,
        ...(fault === 'short write' ? [] : ['-e', `inject=${call.name}:error=${fault}:when=${ordinal}`]),
        ...(scope === 'all' ? [] : [messageSink, ...paths.map((path) => join(root, path))]).flatMap(
          (path) => ['-P', path],
        ),
      ],
      queries: queryCalls.filter((name) => name === call.name),
    },
    baseline,
    request: {
      ...faulted,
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
  (call.fail?.().pending() ?? []).some(({ hasFailed, origin }) => hasFailed && origin.syscall === 'mmap')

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
export function aim(
  members: readonly Injection[],
  misses: readonly Attempt[],
  { seed, runsOn }: Pick<Attempt, 'seed' | 'runsOn'>,
): Attempt {
  const costOf = ({ injection, scope }: Omit<Attempt, 'seed' | 'runsOn'>): number => {
    const { call, fault, baseline } = injection
    const { tracer } = baseline
    // Only strace counts calls to select one, and it does not select a short write.
    const isCounted = tracer.kind === 'strace' && fault !== 'short write'
    if (scope !== 'all' && (!isCounted || call.name === 'msync')) return Number.POSITIVE_INFINITY
    const isShadowed = isCounted && tracer.positions.get(call)?.[scope].isShadowed
    // Runtimes read and write pipes at times that vary.
    const isNoisy = scope === 'all' && isCounted && /^(read|write)$/.test(call.name)
    const mayBeMasked = (scope !== 'all' || isMappedSync(injection)) && isRepeatedInStep(injection)
    const hasData =
      (baseline.recorder.points[call.pointsBefore - 1]?.promises ?? baseline.scenario).oracle.acknowledged > 0
    const similar = misses.filter((miss) => miss.scope === scope)
    return (
      100 * Number(isShadowed) +
      20 * similar.length +
      10 *
        (Number(isNoisy) + Number(!hasData) + Number(similar.some((miss) => miss.injection === injection))) +
      4 * (scopes.indexOf(scope) + Number(mayBeMasked)) +
      // The earlier a call is, the less two runs can differ before it.
      Math.min(misses.length, 2) * Math.log2(2 + call.at - baseline.scenario.from) +
      (call.at < 3 ? 2 : Number(call.at > 20))
    )
  }
  const choices = shuffle(members, seeded(seed)).flatMap((injection) =>
    scopes.map((scope) => ({ injection, scope })),
  )
  const costs = choices.map(costOf)
  const best = choices[costs.indexOf(Math.min(...costs))] as (typeof choices)[number]
  return { ...best, seed, runsOn: runsOn && !isMappedSync(best.injection) }
}

/** Checks whether the trace of an attempt is filtered by path, and so lacks some of the store's syncs. */
const hidesSyncs = ({ scope, injection: { baseline } }: Attempt): boolean =>
  scope !== 'all' && baseline.tracer.kind === 'strace' && baseline.tracer.hasPathlessSync

/** Returns the call of the baseline that a run has tested, if any. It need not be the intended one. */
export function findTested(run: Recording, attempt: Attempt, hit: StoreSyscall): Injection | undefined {
  const { call: aimed, fault, baseline } = attempt.injection
  // The site of an exactly aimed call can still differ, if overlapping calls have changed places.
  if (run.tracer.kind === 'node' && hit.phase === aimed.phase) return attempt.injection
  const all = listInjections(baseline).filter(
    (other) => other.fault === fault && other.call.name === hit.name,
  )
  // A timer can move a call to another step.
  const twin = all.find(
    ({ call }) =>
      call.path === hit.path && call.nth === hit.nth && placeOf(call.phase) === placeOf(hit.phase),
  )
  const similar = [attempt.injection, ...all].find(({ call }) => call.site === hit.site)
  const tested = twin?.call === aimed || twin?.call.site === hit.site ? twin : similar
  const isComplete = attempt.scope === 'all' && !run.blindSpot
  if (!tested || !hit.fail || !run.hasIgnoredFault || isComplete) return tested
  // An ignored failure of a sync shows only if we know what it lost, and no later step has masked that.
  if (hit.at !== aimed.at || (attempt.runsOn && tested.site !== attempt.injection.site)) return undefined
  if (isMappedSync(tested)) {
    const mayRepair = (call: StoreSyscall) =>
      call.effect === 'rename' || (call.written && call.path === hit.path)
    const isAsInBaseline = tested === twin && twin.call.at === hit.at && !attempt.runsOn
    return isAsInBaseline && !run.syscalls.slice(run.syscalls.indexOf(hit)).some(mayRepair) ? twin : undefined
  }
  const { syncedFiles, unsupported } = run.recorder.replayer
  return syncedFiles.size > 0 && unsupported === undefined && !hidesSyncs(attempt) ? tested : undefined
}

/**
 * Runs the history with the fault of an attempt. The threads of V8 race to open two files in /sys, which shifts the
 * position of every later open. So a run that misses its open is repeated, unless the store has failed in it. A
 * narrower scope would be exact, but its trace shows less of what the store does after the error.
 */
export async function recordAttempt(
  attempt: Attempt,
  killsAtClose?: RunRequest['killsAtClose'],
): Promise<Recording> {
  const { site, call, baseline } = attempt.injection
  const mayShift = baseline.tracer.kind === 'strace' && attempt.scope === 'all' && call.effect === 'open'
  for (let runs = 1; ; runs++) {
    const run = await Recording.of(baseline.scenario, tamperingFor(attempt, killsAtClose))
    if (!mayShift || runs === runsPerOpen) return run
    const [hit] = run.faults
    if (hit && (run.oracle.violation || findTested(run, attempt, hit)?.site === site)) return run
  }
}

/** Returns the disk at the end of a run, with as many of its unsynced changes as the trace can vouch for. */
export function finalDisk(run: Recording, attempt: Attempt, tested: Injection | undefined): DiskState {
  const { tracer, files, blindSpot, hasIgnoredFault } = run
  const disk = (tracer.kind === 'node' ? tracer.endDisk : undefined) ?? run.recorder.replayer.disk
  if (tested?.call.fail && isMappedSync(tested) && hasIgnoredFault)
    return copyFailedWrites(tested.call.fail(), files)
  if (hidesSyncs(attempt)) return files
  return blindSpot || attempt.scope === 'path' ? correctModel(disk, files) : disk
}
