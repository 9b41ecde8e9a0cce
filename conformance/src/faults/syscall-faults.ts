/**
 * Injects an error at one system call per run. Fault-free recordings first list the sites at which
 * the store makes calls, so that a rare rename is hit as surely as the write of an append.
 */

import { join } from 'node:path'
import type { DiskState } from 'holdfast/internal'
import { loadSubject } from '../core/adapter.ts'
import { type Source, seeded } from '../core/draw.ts'
import { groupBy } from '../core/group-by.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { inParallel } from '../core/parallel.ts'
import { choicesForAction } from '../core/run.ts'
import { isHang } from '../core/watchdog.ts'
import { correctModel } from '../trace/disk-image.ts'
import { syscallEffects } from '../trace/syscall-replayer.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import {
  decodeSamples,
  encodeSample,
  type Sample,
  sampleLength,
  seedFor,
  shuffle,
  type Variant,
  variantOf,
} from './crash-states.ts'
import { blameError, type IoError } from './diagnose.ts'
import { drawLongHistory, drawSteps } from './draw-steps.ts'
import { emptyTrial, type FaultMode, type Target, type Trial, type Verdict } from './fault-mode.ts'
import { checkCrash, locateFault, recordedTrial, replayScenario, sampleRestarts } from './power-loss.ts'
import {
  isCommonSyscall,
  newScenario,
  Recording,
  type StorePoint,
  type StoreSyscall,
  type Tampering,
} from './recording.ts'
import { childProcessSkipReason, messageSink } from './storage-process.ts'
import { describeSymptom } from './symptoms.ts'

type Fault = 'EIO' | 'ENOSPC' | 'EMFILE' | 'short write'

interface Injection {
  readonly site: string
  readonly fault: Fault
  readonly call: StoreSyscall
  readonly baseline: Recording
}

/**
 * The faults of a test at an effort of 1. Opening a store has most of the sites but puts the least data at
 * stake, so it must not use up the budget of the calls. A fault in the long history repeats up to thousands of calls.
 */
const budgets = {
  calls: { min: 60, max: 200 },
  open: { min: 15, max: 50 },
  'the long history': { min: 0, max: 16 },
}
const stepsAfterFault = 4
const attemptsPerSite = 3
/** The faults that can run at once. It is fixed, so that the number of cores does not change the choices. */
const sitesPerBatch = 8

/** One pool thread makes Node's asynchronous calls countable, because strace counts per thread. */
const oneThread = ['-E', 'UV_THREADPOOL_SIZE=1']
const noFault: Tampering = { strace: () => oneThread }

const errors: Readonly<Record<string, Fault>> = {
  sync: 'EIO',
  read: 'EIO',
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

function faultsFor({ name, middle }: StoreSyscall): Fault[] {
  const error = errors[syscallEffects.get(name) ?? '']
  return error === undefined ? [] : middle === undefined ? [error] : [error, 'short write']
}

function listInjections(baseline: Recording): Injection[] {
  const { syscalls, scenario } = baseline
  return syscalls.flatMap((call, at) => {
    // A buffer that overflows is written by other code than its final flush, and leaves half a record.
    const next = syscalls[at + 1]
    const isSpill = call.middle !== undefined && next?.site === call.site && next.at === call.at
    return faultsFor(call)
      .filter((fault) => fault !== 'short write' || call.at >= scenario.from)
      .map((fault) => ({ site: `${fault} ${call.site}${isSpill ? ',spill' : ''}`, fault, call, baseline }))
  })
}

const isOpening = ({ phase }: StoreSyscall): boolean => /creation|reopen|recovery/.test(phase)

const isFiltered = ({ fault, call }: Injection): boolean =>
  fault !== 'short write' && (isCommonSyscall(call.name) || call.isShadowed)

function tamperingFor({ point: injection, seed }: Sample<Injection>): Tampering {
  const { fault, call, baseline } = injection
  const { steps, from } = baseline.scenario
  const paths = call.isShadowed ? [call.path] : [...new Set(baseline.syscalls.map(({ path }) => path))]
  const ordinal = call.isShadowed ? call.pathOrdinal : call.ordinal
  const action = `inject=${call.name}:error=${fault}:when=${ordinal}`
  return {
    strace: (root) => [
      ...oneThread,
      ...(fault === 'short write' ? [] : ['-e', action]),
      ...(isFiltered(injection) ? [messageSink, ...paths.map((path) => join(root, path))] : []).flatMap(
        (path) => ['-P', path],
      ),
    ],
    baseline,
    request: {
      hasExternalFaults: true,
      killsOnCrash: true,
      steps: [...steps.slice(0, call.at - from + 1 + stepsAfterFault), choicesForAction('crash')],
      // Only the end of a filtered trace can be checked, and later writes might mask an ignored error.
      crashAt: isFiltered(injection) && seed % 4 > 0 ? call.at + 1 : undefined,
      sizeLimit: fault === 'short write' ? { at: call.at, bytes: call.middle ?? 0 } : undefined,
    },
  }
}

/** Returns the disk at the end of a run, with as many of its unsynced changes as the trace can vouch for. */
function finalDisk({ recorder, files, blindSpot }: Recording, injection: Injection): DiskState {
  if (isFiltered(injection) && injection.baseline.hasPathlessSync) return files
  const { disk } = recorder.replayer
  return blindSpot || (isFiltered(injection) && injection.call.isShadowed) ? correctModel(disk, files) : disk
}

/** A failed sync tests little unless the model knows the writes to its file, which a filter can hide. */
function isConclusive({ recorder }: Recording, { fault, call, baseline }: Injection): boolean {
  if (fault !== 'EIO' || syscallEffects.get(call.name) !== 'sync' || !call.isShadowed) return true
  const { syncedFiles, unsupported } = recorder.replayer
  return syncedFiles.size > 0 && unsupported === undefined && !baseline.hasPathlessSync
}

/** Checks the run itself, a restart on its files, and power failures after the fault. */
async function* checkAftermath(
  run: Recording,
  { point: injection, seed }: Sample<Injection>,
  hit: StoreSyscall,
): AsyncGenerator<Verdict> {
  const { violation } = run.oracle
  const { fault } = injection
  const operation = fault === 'short write' ? fault : `failed ${syscallEffects.get(hit.name)}`
  // strace counts anew in a restarted process, so a store that has handled the fault can meet it again.
  const errorBefore = ({ promises }: StorePoint): IoError => {
    const repeated = fault === 'short write' ? undefined : run.faults.findLast(({ at }) => at <= promises.at)
    const { path, phase } = repeated ?? hit
    return { operation, file: run.recorder.roles.ofPath(path), phase }
  }
  const draw = seeded(seed)
  const check = async (point: StorePoint, variant: Variant): Promise<Verdict> => {
    const sample = { point, seed: seedFor(variant, draw) }
    const verdict = await checkCrash(onExt4(run.scenario.target), sample, errorBefore(point))
    return await recheckWithoutError(verdict, sample, injection)
  }
  const end = run.recorder.addPoint('end', false, finalDisk(run, injection))
  if (violation !== undefined) {
    const verdict = {
      ...recordedTrial(run),
      ...blameError(violation, errorBefore(end)),
      isBeforeData: run.oracle.acknowledged === 0,
      timeline: end.marks(),
    }
    return yield await recheckWithoutError(verdict, { point: end, seed: seedFor('kill', draw) }, injection)
  }
  yield await check(end, 'kill')
  // Wait for all overlapping calls, because the fault may have hit any of them.
  const next = run.points
    .slice(hit.pointsBefore)
    .find(
      ({ isAcknowledgement, promises }) =>
        isAcknowledgement && promises.oracle.events.at(-1)?.kind !== 'part-durable',
    )
  const earlier = isFiltered(injection) ? [] : [next, run.points.findLast(showsFailedWrite)]
  const points = new Set([...earlier.filter((point) => point !== undefined), end])
  // Lose only the failed writes first, so that an unrelated missing sync cannot hide their effect.
  for (const point of points)
    if (point === next || point.disk.pending().some(({ hasFailed }) => hasFailed))
      yield await check(point, 'failed writes lost')
  for (const point of points)
    if (point.disk.pending().some(({ hasFailed }) => !hasFailed)) yield await check(point, 'all lost')
}

/** Stores deliberately ignore a failure to open or sync a directory, because ext4 does not need that sync. */
const onExt4 = (target: Target): Target => ({ ...target, fileSystem: 'ext4' })

/** Checks whether a file whose sync failed is still in use. Replacing it would mask an ignored error. */
function showsFailedWrite({ disk }: StorePoint): boolean {
  const failed = disk.pending().find(({ hasFailed }) => hasFailed)
  return failed !== undefined && [...disk.paths()].some(({ node }) => node === failed.node)
}

/**
 * Repeats a crash in the run without the I/O error: after the same step, and just before the call that failed,
 * since a store may stop there. If that has the same symptom, the crash is to blame, and its verdict is returned.
 */
async function recheckWithoutError(
  verdict: Verdict,
  { point, seed }: Sample<StorePoint>,
  { baseline, call }: Injection,
): Promise<Verdict> {
  if (verdict.violation === undefined || !verdict.needsIoError || isHang(verdict.violation.text))
    return verdict
  const afterStep = baseline.points.findLast(
    ({ isAcknowledgement, promises }) => isAcknowledgement && promises.at <= point.promises.at,
  )
  const beforeCall = baseline.points[call.pointsBefore - 1]
  // The writes that a failed sync loses are those that a power failure before it can lose.
  const controlSeed = variantOf(seed) === 'failed writes lost' ? seedFor('all lost', seeded(seed)) : seed
  for (const control of new Set([beforeCall, afterStep])) {
    if (control === undefined) continue
    const other = await checkCrash(onExt4(baseline.scenario.target), { point: control, seed: controlSeed })
    if (other.violation && describeSymptom(other.violation) === describeSymptom(verdict.violation))
      return other
  }
  return verdict
}

/** Also returns the site that the fault has tested, if any. */
async function inject(sample: Sample<Injection>): Promise<Trial & { site?: string }> {
  const { baseline, call, fault, site } = sample.point
  const run = await Recording.of(baseline.scenario, tamperingFor(sample))
  const [hit] = run.faults
  if (hit === undefined || run.hasMisfired) return emptyTrial
  const siblings = listInjections(baseline).map((other) =>
    other.call === call && other.fault === fault ? sample.point : other,
  )
  let last: Verdict = emptyTrial
  let states = 0
  for await (const verdict of checkAftermath(run, sample, hit)) {
    states += 1
    last = verdict
    if (verdict.violation !== undefined) break
  }
  const counts = {
    faults: 1,
    'faults in calls': Number(!isOpening(hit)),
    recoveries: states,
    'acknowledged writes': run.oracle.acknowledged,
    [`at ${hit.name}`]: 1,
  }
  return {
    ...last,
    ...locateFault(baseline.scenario, call.at + stepsAfterFault, encodeSample(siblings, sample)),
    counts,
    ...(isConclusive(run, sample.point) && { site: hit.site === call.site ? site : `${fault} ${hit.site}` }),
  }
}

/** Records histories on new stores, and recoveries from their crashes. */
async function* recordBaselines(target: Target, effort: number, seeds: Source): AsyncGenerator<Recording> {
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const sampler = new CoverageSampler()
  for (let at = 0; at < 3 * effort; at++) {
    const draw = seeded(seeds(2 ** 32))
    // A crash would start a new process, for which strace counts from one again.
    const calls = drawSteps(subject, {
      seed: draw(2 ** 32),
      length: 30,
      extreme: 'large value',
      stepsBeforeExtreme: 3,
      without: ['crash'],
    })
    const recording = await Recording.of(
      await newScenario(target, [...calls, choicesForAction('reopen')]),
      noFault,
    )
    yield recording
    for await (const scenario of sampleRestarts(recording, Math.min(2, 4 * effort), sampler, draw))
      yield await Recording.of(scenario, noFault)
  }
}

const mappingWarning =
  'the store writes through mmap, so those writes were never lost after an I/O error, and an ignored sync error may be missed'

/** Runs with a fault cannot lose mapped writes, so the run without one has to show that they are synced. */
async function checkBaseline(baseline: Recording): Promise<Trial> {
  const trial = recordedTrial(baseline)
  if (trial.violation !== undefined || baseline.recorder.replayer.mappedPath === undefined) return trial
  const point = baseline.points.findLast(
    ({ isAcknowledgement, phase }) => isAcknowledgement && phase !== 'reopen',
  )
  if (point === undefined) return trial
  const sample = { point, seed: seedFor('all lost', seeded(0)) }
  return { ...trial, ...(await checkCrash(onExt4(baseline.scenario.target), sample)) }
}

/** Yields the checks of a run without a fault. Returns its injections, unless it fails even so. */
async function* survey(baseline: Recording): AsyncGenerator<Trial, Injection[] | undefined> {
  const trial = await checkBaseline(baseline)
  if (baseline.recorder.replayer.mappedPath !== undefined) yield { ...emptyTrial, warning: mappingWarning }
  if (trial.violation === undefined) return listInjections(baseline)
  yield trial
  return undefined
}

/** Returns the first occurrence of each site that only the long history has. */
function selectNewSites(long: readonly Injection[], short: readonly Injection[]): Injection[] {
  const seen = new Set(short.map(({ site }) => site))
  const added = long.filter(({ site }) => !seen.has(site))
  // Any kind of call may happen to start a compaction, and one fault in that code is enough.
  const byCode = groupBy(added, ({ site, call }) => site.replace(`${call.phase}:`, ''))
  return [...byCode.values()].flatMap((members) => members.slice(0, 1))
}

/** Orders sites by the damage that a mishandled fault can do. Lower ranks come first. */
function rank({ call, fault }: Injection): number {
  const effect = syscallEffects.get(call.name)
  const isData = effect === 'write' || effect === 'sync' || effect === 'read'
  const base = isData ? Number(fault === 'short write') : call.isPassive ? 2 : 1
  return base + (call.phase === 'creation' ? 1.5 : 0)
}

/** Only the end of a filtered trace is checked, by when an overlapping call may have masked an ignored error. */
const isRepeatedInStep = ({ call, baseline }: Injection): boolean =>
  call !==
  baseline.syscalls.findLast(
    ({ at, name, path }) => at === call.at && name === call.name && path === call.path,
  )

/** Picks an occurrence that strace can select, preferably early but with data at stake. */
function pickOccurrence(members: readonly Injection[], draw: Source): Injection {
  const cost = (injection: Injection): number => {
    const { isShadowed, at } = injection.call
    return (isShadowed ? (isRepeatedInStep(injection) ? 8 : 4) : 0) + (at < 3 ? 2 : at > 20 ? 1 : 0)
  }
  return shuffle(members, draw).sort((a, b) => cost(a) - cost(b))[0] as Injection
}

/** Injects `min` faults. Then tries the sites that have not been hit, until it has made `max` runs in all. */
async function* injectAtSites(
  scope: keyof typeof budgets,
  injections: readonly Injection[],
  effort: number,
  draw: Source,
): AsyncGenerator<Trial> {
  const min = Math.ceil(budgets[scope].min * effort)
  const max = effort < 1 ? 0 : Math.ceil(budgets[scope].max * effort)
  const sites = shuffle([...groupBy(injections, ({ site }) => site)], draw)
    .sort(([, a], [, b]) => a.length - b.length)
    .map(([name, members]) => ({ name, members, cost: rank(members[0] as Injection), hits: 0, misses: 0 }))
  if (sites.length === 0) return
  // A fault misses if the store's threads divide their calls differently from the baseline.
  for (let [runs, injected] = [0, 0]; injected < min || runs < max; ) {
    const batch = sites
      .filter(({ hits, misses }) => injected < min || (hits === 0 && misses < attemptsPerSite))
      .sort((a, b) => a.cost - b.cost)
      .slice(0, Math.min(sitesPerBatch, injected < min ? min - injected : max - runs))
      // Only every fourth hit of a site runs on after the fault, so a single hit does not. See `crashAt`.
      .map((site) => ({
        site,
        point: pickOccurrence(site.members, draw),
        seed: 4 * draw(2 ** 14) + site.hits + 1,
      }))
    if (batch.length === 0) break
    if (injected < min && runs >= 3 * min + 10)
      throw new IncompleteError(
        `only ${injected} of ${min} faults hit the store, because its threads or file names vary between runs`,
      )
    const results = inParallel(batch, async (sample) => [sample.site, await inject(sample)] as const)
    for await (const [site, trial] of results) {
      const reached = sites.find(({ name }) => name === trial.site)
      if (reached !== site) Object.assign(site, { cost: site.cost + 2.5, misses: site.misses + 1 })
      if (reached !== undefined) Object.assign(reached, { cost: reached.cost + 5, hits: reached.hits + 1 })
      runs += 1
      injected += trial.counts['faults'] ?? 0
      yield trial
    }
  }
  const missed = sites.filter(({ hits }) => hits === 0).map(({ name }) => name.replace(/ \S+$/, ''))
  const counts = { 'sites found': sites.length, 'sites hit': sites.length - missed.length }
  const warning = `no fault reached ${missed.length} of ${sites.length} sites in ${scope}, such as "${missed[0]}"`
  yield { ...emptyTrial, counts, ...(max > 0 && missed.length > 0 && { warning }) }
}

export const ioErrorsMode: FaultMode = {
  name: 'io-errors',
  requiredCounts: ['faults in calls', 'acknowledged writes'],
  shrinkAttempts: 6,
  needsStrace: true,
  cutsPower: true,
  skipReason: childProcessSkipReason,
  async *trials(target, seed, effort) {
    const injections: Injection[][] = []
    const draw = seeded(seed)
    for await (const baseline of recordBaselines(target, effort, draw)) {
      const found = yield* survey(baseline)
      if (found !== undefined) injections.push(found)
    }
    // Every history has failed without a fault.
    if (injections.length === 0) return
    const short = injections.flat()
    const inCalls = short.filter(({ call }) => !isOpening(call))
    const inOpen = short.filter(({ call }) => isOpening(call))
    if (inCalls.length === 0)
      throw new IncompleteError("the store's calls made no system calls in its directory")
    yield* injectAtSites('calls', inCalls, effort, draw)
    yield* injectAtSites('open', inOpen, effort, draw)
    if (effort < 1) return
    // The long history is slow to record, and would delay the other findings.
    const long = yield* survey(
      await Recording.of(await newScenario(target, drawLongHistory(seeded(seed)).slice(0, -1)), noFault),
    )
    yield* injectAtSites('the long history', selectNewSites(long ?? [], short), effort, draw)
  },
  async replay(target, steps, faultParams) {
    const baseline = await Recording.of(await replayScenario(target, steps, faultParams), noFault)
    const [sample] = decodeSamples(listInjections(baseline), faultParams.slice(-sampleLength))
    return sample === undefined ? await checkBaseline(baseline) : await inject(sample)
  },
}
