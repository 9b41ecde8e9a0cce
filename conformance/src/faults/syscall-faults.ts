/**
 * Injects an error at one system call per run. Fault-free recordings first list the sites at which
 * the store makes calls, so that a rare rename is hit as surely as the write of an append.
 */

import { loadSubject } from '../core/adapter.ts'
import { type Source, seeded } from '../core/draw.ts'
import { drawSteps, toSteps } from '../core/draw-steps.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { isClose, isHang, type Violation } from '../core/oracle.ts'
import { inParallel } from '../core/parallel.ts'
import { choicesForAction } from '../core/run.ts'
import { escapeLine } from '../core/terminal.ts'
import { blameClose, blameError, blameTear } from '../diagnosis/causes.ts'
import type { IoError } from '../diagnosis/crash.ts'
import { endsCall, findMissedSyncs } from '../diagnosis/missed-syncs.ts'
import { findRoutineFiles } from '../diagnosis/routine-files.ts'
import { accountsFor, isAlike, isMilder } from '../diagnosis/symptoms.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import type { RunRequest } from '../recording/child.ts'
import { locateCall } from '../recording/locate-call.ts'
import { isOpening } from '../recording/phases.ts'
import { newScenario, Recording, type StorePoint } from '../recording/recording.ts'
import { childProcessSkipReason } from '../recording/storage-process.ts'
import type { Effect, StoreSyscall } from '../recording/store-syscalls.ts'
import type { Target } from '../recording/target.ts'
import {
  type Sample,
  sampleLength,
  seedFor,
  shuffle,
  type Variant,
  variantOf,
} from '../trace/crash-states.ts'
import { checkCrash } from './check-crash.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { emptyTrial, type FaultMode, restartsCounter, type Trial, toUncheckedTrial } from './fault-mode.ts'
import {
  type Attempt,
  aim,
  decodeAttempt,
  encodeAttempt,
  finalDisk,
  findTested,
  type Injection,
  lastStepOf,
  listInjections,
  noFault,
  recordAttempt,
} from './injection.ts'
import { LongHistory } from './long-history.ts'
import { diagnoseRecording, hasRestartedAfterWrite, recordedTrial } from './power-loss.ts'
import { reportCoverage } from './recording-coverage.ts'
import { locateFault, replayScenario, sampleRestarts } from './restarts.ts'

/**
 * The minimum number of faults to inject at an effort of 1. At that effort, every site is also tried, even if
 * that takes more faults. Opening a store has a separate budget, because it accounts for most of the sites
 * but puts the least data at risk, and would otherwise use up the budget for the store's calls.
 */
const budgets = { calls: 60, open: 15, longHistory: 0 }
const plannedFaults = budgets.calls + budgets.open
const attemptsPerSite = 5
/** Each hang waits for the timeout. After so many, the rest of one of the {@link budgets} is given up. */
const hangsPerBudget = 8
/** The faults that can run at once. It is fixed, so that the number of cores does not change the choices. */
const sitesPerBatch = 8

/** Checks the run itself, a restart on its files, and power failures after the fault. */
async function* checkAftermath(
  run: Recording,
  attempt: Attempt,
  hit: StoreSyscall,
  tested: Injection | undefined,
): AsyncGenerator<Verdict & { readonly hasRestarted?: boolean }> {
  const { seed } = attempt
  const injection = tested ?? attempt.injection
  const { violation } = run.oracle
  const { fault } = injection
  const failure = fault === 'short write' ? fault : (hit.effect as Effect)
  const [before, twin] = [run, injection.baseline].map(
    ({ recorder }) => recorder.points[hit.pointsBefore - 1],
  )
  // The baseline shows what the step would have synced, unless its threads have taken another course.
  const isTwin = twin !== undefined && twin.disk.changeCount === before?.disk.changeCount
  const missedSyncs = isTwin ? findMissedSyncs(twin) : new Set<number>()
  const faultMarks = [...run.recorder.calls.keys()].filter(({ kind }) => kind === 'fault')
  // strace counts anew in a restarted process, so a store that has handled the fault can meet it again.
  const errorBefore = (point: StorePoint): IoError => {
    const { promises } = point
    const repeated = fault === 'short write' ? undefined : run.faults.findLast(({ at }) => at <= promises.at)
    const { path, phase, isReading } = repeated ?? hit
    const mark = faultMarks[run.faults.indexOf(repeated ?? hit)]
    return {
      failure,
      file: run.recorder.roles.ofPath(path),
      phase,
      isReading,
      isIgnored: run.hasIgnoredFault === true,
      hasHung: run.events.some(isHang),
      missedSyncs,
      culprit: mark && { mark, findFrames: () => locateCall(point, mark) },
    }
  }
  const draw = seeded(seed)
  const check = async (point: StorePoint, variant: Variant) => {
    const sample = { point, seed: seedFor(variant, draw) }
    const verdict = await checkCrash(onExt4(run.scenario.target), sample, errorBefore(point))
    const hasRestarted = hasRestartedAfterWrite(point, verdict)
    return { ...(await recheckWithoutError(verdict, sample, injection, errorBefore(point))), hasRestarted }
  }
  const end = run.recorder.addPoint('end', false, finalDisk(run, attempt, tested))
  if (violation !== undefined) {
    const verdict = {
      ...recordedTrial(run),
      ...blameError(violation, errorBefore(end), await findRoutineFiles(run.scenario.target)),
      events: run.events,
      isBeforeData: run.oracle.acknowledged === 0,
      timeline: end.marks(),
    }
    return yield await recheckWithoutError(
      verdict,
      { point: end, seed: seedFor('kill', draw) },
      injection,
      errorBefore(end),
    )
  }
  yield await check(end, 'kill')
  const next = run.points.slice(hit.pointsBefore).find(endsCall)
  const earlier = attempt.scope === 'all' ? [next, run.points.findLast(showsFailedWrite)] : []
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
 * Checks whether a violation really needs the I/O error, by repeating the crash in the baseline, the run
 * without the error. The crash is tried after the same step, and just before the call that failed, since a
 * store may stop there. If the store reported a short write, a crash is also tried in the faulted run right
 * after that write, before the store can react. If one of these crashes has the same symptom, the crash is to
 * blame, and its verdict is returned.
 */
async function recheckWithoutError(
  verdict: Verdict,
  { point, seed }: Sample<StorePoint>,
  { baseline, call }: Injection,
  error: IoError,
): Promise<Verdict> {
  if (verdict.violation === undefined || !verdict.needsIoError || verdict.violation.isHang) return verdict
  const afterStep = baseline.points.findLast(
    ({ isAcknowledgement, promises }) => isAcknowledgement && promises.at <= point.promises.at,
  )
  const { faults, points, hasIgnoredFault } = point.promises.recording
  const repeated = faults.findLast(({ at }) => at > call.at)
  const beforeCalls = [call, baseline.syscalls.find(({ site }) => site === repeated?.site)].map(
    (failed) => failed && baseline.points[failed.pointsBefore - 1],
  )
  // The writes that a failed sync loses are those that a power failure before it can lose.
  const controlSeed = variantOf(seed) === 'failed writes lost' ? seedFor('all lost', seeded(seed)) : seed
  // Acknowledging half a record is a bug of its own, even if the store cannot recover from a torn one either.
  const isTear = error.failure === 'short write' && !hasIgnoredFault
  const cut = isTear ? points[faults[0]?.pointsBefore ?? -1] : undefined
  for (const control of new Set([...beforeCalls, afterStep, cut])) {
    if (control === undefined) continue
    const { eventCount } = (control === cut ? cut : point).promises.oracle
    const later = verdict.events?.slice(eventCount) ?? []
    const next = later.findIndex((event) => event.kind === 'started' && event.action.kind === 'call')
    const calls = next < 0 ? undefined : toSteps(later.slice(next), 'crash')
    const sample = { point: control, seed: controlSeed }
    const other = await checkCrash(onExt4(baseline.scenario.target), sample, undefined, calls)
    if (accountsFor(other.violation, verdict.violation))
      return control === cut && !other.needsLoss ? { ...other, ...blameTear(other.violation, error) } : other
  }
  // If the store reported the error and then recovered intact, only the torn record can have done harm.
  const hasRecovered =
    cut && verdict.events?.slice(cut.promises.oracle.eventCount, -1).some(({ kind }) => kind === 'opened')
  return hasRecovered ? { ...verdict, ...blameTear(verdict.violation, error) } : verdict
}

interface InjectionTrial extends Trial {
  /** The site that the fault has tested, if any. */
  readonly site?: string | undefined
  /** Identifies the call that the fault has hit, if any. */
  readonly hitCall?: string
}

/** Counts a fault only for the site that it has tested, if any. A violation is reported in any case. */
async function inject(attempt: Attempt, killsAtClose?: RunRequest['killsAtClose']): Promise<InjectionTrial> {
  const { baseline } = attempt.injection
  const run = await recordAttempt(attempt, killsAtClose)
  const [hit] = run.faults
  // With overlapping calls, a size limit can tear two files, and either could be to blame.
  const tornFiles = new Set(run.faults.flatMap(({ path, written }) => (written ? [path] : [])))
  const hasMisfired = run.tracer.kind === 'strace' && run.tracer.hasMisfired
  if (hit === undefined || hasMisfired || tornFiles.size > 1) return emptyTrial
  const tested = findTested(run, attempt, hit)
  let last: Verdict = emptyTrial
  let [states, restarts] = [0, 0]
  for await (const { hasRestarted, ...verdict } of checkAftermath(run, attempt, hit, tested)) {
    states += 1
    if (hasRestarted) restarts += 1
    last = verdict
    if (verdict.violation !== undefined) break
  }
  const counts = {
    faults: 1,
    recoveries: states,
    [restartsCounter]: restarts,
    'acknowledged writes': run.oracle.acknowledged,
    [`at ${hit.name}`]: 1,
  }
  const hitCall = `${hit.site} in step ${hit.at}`
  const { violation, needsIoError } = last
  if (violation && needsIoError && !killsAtClose && (await isCloseToBlame(attempt, run, hitCall, violation)))
    last = { ...last, ...blameClose(violation) }
  return {
    ...last,
    ...locateFault(baseline.scenario, lastStepOf(attempt), encodeAttempt(attempt)),
    counts: tested ? counts : {},
    site: tested?.site,
    hitCall,
    // If strace misses the call, the rerun says nothing about the store.
    rerun: () => inject(attempt).then((again) => (again.hitCall === hitCall ? again : undefined)),
  }
}

/**
 * Checks whether the first close after the error causes the violation. It does if the store fails when it is killed
 * just after that close, and passes when it is killed just before.
 */
async function isCloseToBlame(
  attempt: Attempt,
  { events, scenario }: Recording,
  hitCall: string,
  violation: Violation,
): Promise<boolean> {
  const faultAt = events.findIndex(({ kind }) => kind === 'faulted')
  // Each rerun of a hang would wait for the timeout again.
  if (violation.isHang)
    return (
      violation.source === 'close' && events.findLast((event) => event.kind === 'stopping')?.how === 'close'
    )
  // After a crash, a later close knows nothing of the error, and can only bring its damage to light.
  if (events.slice(faultAt).find((event) => event.kind === 'stopping')?.how !== 'close') return false
  const nth = events.slice(scenario.oracle.eventCount, faultAt).filter(isClose).length + 1
  const before = await inject(attempt, { nth, when: 'before' })
  if (before.hitCall !== hitCall || (before.violation && !isMilder(before.violation, violation))) return false
  const after = await inject(attempt, { nth, when: 'after' })
  if (after.hitCall !== hitCall || !after.needsIoError) return false
  return isAlike(after.violation, violation) && after.violation.item === violation.item
}

/** A history that grows too large is not a miss, so its site needs no further attempt. */
const injectWithinLimits = (attempt: Attempt): Promise<InjectionTrial> =>
  inject(attempt).catch((error) => ({ ...toUncheckedTrial(error), site: attempt.injection.site }))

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
    for await (const scenario of sampleRestarts(recording.points, Math.min(2, 4 * effort), sampler, draw))
      yield await Recording.of(scenario, noFault)
  }
}

/**
 * Checks the run without a fault. If the store maps a file, also checks a power failure that loses all
 * unsynced changes. Runs with a fault do not record writes through a mapping, so only this run can show that
 * the store syncs them.
 */
async function checkBaseline(baseline: Recording): Promise<Trial> {
  const trial = await diagnoseRecording(baseline)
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
  yield* reportCoverage(baseline)
  const trial = await checkBaseline(baseline)
  if (trial.violation === undefined) return listInjections(baseline)
  yield trial
  return undefined
}

/** Returns the first occurrence of each site that only the calls of the long history have. */
function selectNewSites(long: readonly Injection[], short: readonly Injection[]): Injection[] {
  const seen = new Set(short.map(({ site }) => site))
  const added = long.filter(({ site, call }) => !seen.has(site) && !isOpening(call.phase))
  // Any kind of call may happen to start a compaction, and one fault in that code is enough.
  const byCode = Map.groupBy(added, ({ site, call }) => site.replace(`${call.phase}:`, ''))
  return [...byCode.values()].flatMap((members) => members.slice(0, 1))
}

/** Orders sites by the damage that a mishandled fault can do. Lower ranks come first. */
function rank({ call, fault }: Injection): number {
  const isData = call.effect === 'write' || call.effect === 'sync' || call.effect === 'read' || call.isProbe
  const base = isData ? Number(fault === 'short write') : call.isPassive ? 2 : 1
  return base + (call.phase === 'creation' ? 1.5 : 0)
}

/** A place in the store's code, with one fault. */
interface Site {
  /** Its occurrences in the recordings. */
  readonly members: readonly Injection[]
  /** What its system call does, such as `write`. */
  readonly effect: Effect | undefined
  /** The site with the lowest cost gets the next fault. */
  cost: number
  hits: number
  /** Whether its fault has made the store hang. It then gets no further one. */
  hasHung: boolean
  /** The attempts that hit another call, or none. */
  readonly misses: Attempt[]
}

function listSites(injections: readonly Injection[], draw: Source): Site[] {
  return shuffle([...Map.groupBy(injections, ({ site }) => site).values()], draw)
    .sort((a, b) => a.length - b.length)
    .map((members) => {
      const first = members[0] as Injection
      return { members, effect: first.call.effect, cost: rank(first), hits: 0, hasHung: false, misses: [] }
    })
}

/** Lets the sites with other kinds of system call go first, because they are less likely to hang too. */
function noteHang(site: Site, sites: readonly Site[]): void {
  site.hasHung = true
  for (const other of sites) if (other.effect === site.effect) other.cost += 1
}

/** Returns which of `write` and `sync` the store does at some site, although no error has hit one. */
const findUntestedEffects = (sites: readonly Site[]): Site['effect'][] =>
  (['write', 'sync'] as const).filter((wanted) => {
    const matching = sites.filter(({ effect }) => effect === wanted)
    return matching.length > 0 && matching.every(({ hits }) => hits === 0)
  })

interface Round {
  readonly effort: number
  readonly draw: Source
  /** The number of faults that the test expects to inject afterwards. */
  readonly laterFaults: number
}

const expectFaults = (sites: readonly Site[], budget: number, effort: number): number =>
  Math.max(budget * effort, effort < 1 ? 0 : sites.length)

/**
 * Injects `budget` faults, scaled by `effort`. Then it goes on until it has tried every site. Below an effort of
 * 1, one write and one sync are enough.
 */
async function* injectAtSites(
  sites: readonly Site[],
  budget: number,
  { effort, draw, laterFaults }: Round,
): AsyncGenerator<Trial> {
  yield { ...emptyTrial, checksLeft: expectFaults(sites, budget, effort) + laterFaults }
  // Every fourth hit of a site runs on. So does every attempt after a miss, unless the call is a sync, whose
  // failure the later steps could mask.
  const attemptAt = ({ members, hits, misses }: Site): Attempt =>
    aim(members, misses, {
      seed: draw(2 ** 16),
      runsOn: hits % 4 === 3 || (misses[0] !== undefined && misses[0].injection.call.effect !== 'sync'),
    })
  let due = Math.ceil(budget * effort)
  const isWanted = ({ hits, effect, misses, hasHung }: Site): boolean =>
    !hasHung &&
    misses.length < attemptsPerSite + hits &&
    (due > 0 || (hits === 0 && (effort >= 1 || findUntestedEffects(sites).includes(effect))))
  let hangs = 0
  while (hangs < hangsPerBudget) {
    const batch = sites
      .filter(isWanted)
      .sort((a, b) => a.cost - b.cost)
      .slice(0, due > 0 ? Math.min(sitesPerBatch, due) : effort >= 1 ? sitesPerBatch : 1)
      .map((site) => ({ site, attempt: attemptAt(site) }))
    if (batch.length === 0) break
    const results = inParallel(batch, async (run) => ({ ...(await injectWithinLimits(run.attempt)), run }))
    for await (const { run, ...trial } of results) {
      const { site, attempt } = run
      const reached = sites.find(({ members }) => members[0]?.site === trial.site)
      if (reached !== site) {
        site.cost += 1
        site.misses.push(attempt)
      }
      if (reached !== undefined) {
        reached.cost += 5
        reached.hits += 1
        due -= 1
      }
      yield trial
      if (!trial.violation?.isHang) continue
      noteHang(reached ?? site, sites)
      hangs += 1
      if (hangs === hangsPerBudget) break
    }
  }
  const untried = sites.filter((site) => site.hits === 0 && isWanted(site)).length
  if (untried > 0)
    yield {
      ...emptyTrial,
      incomplete: `the store hung ${hangs} times, so ${untried} of its call sites got no error`,
    }
  const counts = { 'sites found': sites.length, 'sites hit': sites.filter(({ hits }) => hits > 0).length }
  yield { ...emptyTrial, counts }
}

/** Lists the sites that every attempt has missed. That is our failure, so it does not fail the store's test. */
function describeMisses(sites: readonly Site[]): string | undefined {
  const missed = sites.flatMap(({ hits, misses }) =>
    hits === 0 && misses.length >= attemptsPerSite ? (misses[0]?.injection ?? []) : [],
  )
  if (missed.length === 0) return undefined
  const lines = missed.map(
    ({ fault, call, baseline }) =>
      `${fault} at ${call.name} of ${escapeLine(baseline.recorder.roles.ofPath(call.path))} during ${call.phase}`,
  )
  const heading =
    `errors did not reach ${missed.length} of ${sites.length} call sites. ` +
    'An error can miss a call whose thread, time or file name varies between runs:'
  return [heading, ...new Set(lines.sort())].join('\n  ')
}

/** Records new histories, and injects errors at their sites. */
async function* injectInRound(
  target: Target,
  round: Round,
  longHistory: LongHistory | undefined,
): AsyncGenerator<Trial> {
  const { effort, draw, laterFaults } = round
  const injections: Injection[][] = []
  for await (const baseline of recordBaselines(target, effort, draw)) {
    const found = yield* survey(baseline)
    if (found !== undefined) injections.push(found)
  }
  // Every history has failed without a fault.
  if (injections.length === 0) return
  const short = injections.flat()
  const inCalls = listSites(
    short.filter(({ call }) => !isOpening(call.phase)),
    draw,
  )
  const inOpen = listSites(
    short.filter(({ call }) => isOpening(call.phase)),
    draw,
  )
  if (inCalls.length === 0)
    throw new IncompleteError("the store's calls made no system calls in its directory")
  const faultsInOpen = expectFaults(inOpen, budgets.open, effort)
  yield* injectAtSites(inCalls, budgets.calls, { ...round, laterFaults: laterFaults + faultsInOpen })
  yield* injectAtSites(inOpen, budgets.open, round)
  const long = longHistory === undefined ? [] : yield* survey(yield* longHistory.wait())
  if (long === undefined)
    yield { ...emptyTrial, warning: 'the long history got no errors, because it fails even without them' }
  const inLongHistory = listSites(selectNewSites(long ?? [], short), draw)
  yield* injectAtSites(inLongHistory, budgets.longHistory, round)
  const sites = [...inCalls, ...inOpen, ...inLongHistory]
  yield { ...emptyTrial, warning: describeMisses(sites) }
  const untested = findUntestedEffects(sites)
  if (untested.length > 0) throw new IncompleteError(`no ${untested.join(' and no ')} got an error`)
}

export const ioErrorsMode: FaultMode = {
  name: 'io-errors',
  requiredCounts: ['acknowledged writes', restartsCounter],
  plan: { counter: 'faults', checks: plannedFaults },
  shrinkAttempts: 6,
  maxHangs: hangsPerBudget * Object.keys(budgets).length,
  needsRecorder: true,
  cutsPower: true,
  skipReason: childProcessSkipReason,
  async *trials(target, seed, effort) {
    const longHistory = effort < 1 ? undefined : LongHistory.acquire(target, seed)
    const draw = seeded(seed)
    // A round keeps all of its recordings, so a greater effort makes more rounds and not larger ones.
    const rounds = Math.max(1, Math.floor(effort))
    const share = effort / rounds
    try {
      for (let at = 0; at < rounds; at++) {
        const laterFaults = (rounds - at - 1) * share * plannedFaults
        yield* injectInRound(target, { effort: share, draw, laterFaults }, at === 0 ? longHistory : undefined)
      }
    } finally {
      longHistory?.release()
    }
  },
  async replay(target, steps, faultParams) {
    const baseline = await Recording.of(await replayScenario(target, steps, faultParams), noFault)
    const attempt = decodeAttempt(baseline, faultParams.slice(-sampleLength))
    return attempt === undefined ? await checkBaseline(baseline) : await inject(attempt)
  },
}
