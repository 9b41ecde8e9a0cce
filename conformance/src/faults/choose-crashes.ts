/**
 * Chooses the distinct crash states to check. If they do not all fit the budget, the kinds of state take
 * turns, so that a rare rename is tested as surely as the write of an append.
 */

import { type DiskChange, numberOutcomes } from 'holdfast/internal/disk'
import type { Source } from '../core/draw.ts'
import { type Sample, seedFor, shuffle, type Variant } from '../trace/crash-states.ts'
import { type CrashPoint, maxRecentChanges } from '../trace/recorder.ts'
import type { CoverageSampler } from './coverage-sampler.ts'

type Point = CrashPoint<unknown>

interface ChoiceOptions<P> {
  /**
   * The number of states to check. If more states exist, the choice may exceed the budget by about two
   * thirds, so that power failures are still tested when kills alone have used it up.
   */
  readonly budget: number
  /** Returns the same text for two samples exactly if they have the same files and acknowledgements. */
  readonly identify: (sample: Sample<P>) => string
  readonly sampler: CoverageSampler
  readonly draw: Source
}

interface Choice<P> {
  /** No two of them are the same state. */
  readonly samples: readonly Sample<P>[]
  readonly hasEveryKill: boolean
}

/** Building a state to identify it costs about a tenth of checking it. */
const identifiedPerChecked = 10
/** Even a small budget can afford to identify this many states. */
const minIdentified = 1000
/**
 * The most states to list per crash point in which exactly one unsynced change is lost. If a point has more
 * unsynced changes, they are sampled at even intervals, because no budget could cover them all.
 */
const maxLossesPerPoint = 100

export function chooseCrashes<P extends Point>(points: readonly P[], options: ChoiceOptions<P>): Choice<P> {
  const { identify, sampler, draw } = options
  const budget = Math.ceil(options.budget)
  const maxIdentified = Math.max(minIdentified, identifiedPerChecked * budget)
  const all = listStates(points, maxIdentified, options)
  const chosen = new Map<string, Sample<P>>()

  /** Adds new states from `candidates`, within `share`. Returns whether it has tried them all. */
  const take = (candidates: Iterable<Sample<P>>, share: number): boolean => {
    const limit = Math.max(budget, chosen.size + share)
    let attempts = 0
    for (const sample of candidates) {
      if (chosen.size === all?.size) break
      if (chosen.size >= limit || attempts++ >= maxIdentified) return false
      const identity = identify(sample)
      if (!chosen.has(identity)) chosen.set(identity, sample)
    }
    return true
  }

  // This one state exposes most missing syncs, so even the smallest budget has it.
  const last = points.findLast(({ isAcknowledgement }) => isAcknowledgement)
  if (last !== undefined) take([{ point: last, seed: seedFor('all lost', draw) }], 1)
  const hasEveryKill = take(listKills(points, sampler, draw), 1)
  // Kills alone can exceed the budget, but they never show a power failure.
  const share = Math.ceil(budget / 3)
  const examined = thin(points, identifiedPerChecked * budget, draw)
  take(listSingleLosses(examined, sampler, draw), share)
  take(drawCrashes(examined, sampler, draw), share)
  // Random draws rarely hit the last few states.
  const missed = [...(all ?? [])].filter(([identity]) => !chosen.has(identity))
  const rest = shuffle(missed, draw).slice(0, Math.max(0, budget - chosen.size))
  const samples = [...chosen.values(), ...rest.map(([, sample]) => sample)]
  return { samples, hasEveryKill }
}

/** Returns every distinct state by its identity, or `undefined` if that means building more than `max`. */
function listStates<P extends Point>(
  points: readonly P[],
  max: number,
  { identify, draw }: ChoiceOptions<P>,
): Map<string, Sample<P>> | undefined {
  const samples: Sample<P>[] = []
  for (const point of points) {
    const { count } = numberOutcomes(point.disk.pending())
    if (samples.length + count > max) return undefined
    for (let index = 0; index < count; index++)
      samples.push({ point, seed: seedFor('numbered', draw), index })
  }
  return new Map(samples.map((sample) => [identify(sample), sample]))
}

function* listKills<P extends Point>(
  points: readonly P[],
  sampler: CoverageSampler,
  draw: Source,
): Generator<Sample<P>> {
  const bySite = Map.groupBy(shuffle(points, draw), ({ site }) => `kill ${site}`)
  for (const point of sampler.interleave(bySite)) yield { point, seed: seedFor('kill', draw) }
}

/**
 * Keeps about `max` points, in order, with some from every site. Listing the unsynced changes at all points
 * of a bulk load would take quadratic time.
 */
function thin<P extends Point>(points: readonly P[], max: number, draw: Source): readonly P[] {
  if (points.length <= max) return points
  const bySite = Map.groupBy(shuffle(points, draw), ({ site }) => site)
  const perSite = Math.ceil(max / bySite.size)
  const kept = new Set([...bySite.values()].flatMap((members) => members.slice(0, perSite)))
  return points.filter((point) => kept.has(point))
}

/** Yields the states that lack exactly one unsynced change. */
function* listSingleLosses<P extends Point>(
  points: readonly P[],
  sampler: CoverageSampler,
  draw: Source,
): Generator<Sample<P>> {
  const losses: { point: P; index: number; change: DiskChange }[] = []
  const lastPoints = new Map<number, { readonly point: P; readonly kind: string }>()
  for (const point of points) {
    const pending = point.disk.pending()
    const stride = Math.ceil(pending.length / maxLossesPerPoint)
    for (let index = 0; index < pending.length; index += stride) {
      const change = pending.at(-1 - index) as DiskChange
      const kind = lastPoints.get(change.number)?.kind ?? kindOf(point, change)
      lastPoints.set(change.number, { point, kind })
      losses.push({ point, index, change })
    }
  }
  // Prefer the last crash point at which a change is still unsynced. Losing the change there does the most
  // harm, because the greatest number of later changes that depend on it survive.
  const isLast = ({ point, change }: (typeof losses)[number]) =>
    lastPoints.get(change.number)?.point === point
  const ordered = shuffle(losses, draw).sort((a, b) => Number(isLast(b)) - Number(isLast(a)))
  const byKind = Map.groupBy(
    ordered,
    ({ point, change }) =>
      `loss ${point.phase} ${point.isAcknowledgement} ${lastPoints.get(change.number)?.kind}`,
  )
  for (const { point, index } of sampler.interleave(byKind))
    yield { point, seed: seedFor('one lost', draw), index }
}

const kindOf = ({ roles }: Point, change: DiskChange): string =>
  `${change.kind} ${change.origin.syscall} ${roles.ofChange(change)}`

/**
 * Draws random crashes without end, with repeats. One in five loses all unsynced changes right after an
 * acknowledgement, which exposes a missing sync. Another one in five interrupts a large write, because those
 * can tear in many ways.
 */
export function* drawCrashes<P extends Point>(
  points: readonly P[],
  sampler: CoverageSampler,
  draw: Source,
): Generator<Sample<P>> {
  const classes = [...Map.groupBy(points, ({ site }) => site)].flatMap(([site, members]) =>
    variantsAt(members[0] as P).map((variant, at) => [`${at} ${site}`, { variant, members }] as const),
  )
  const all = new Map(shuffle(classes, draw))
  const acknowledged = new Map([...all].filter(([, { variant }]) => variant === 'all lost'))
  const tears = new Map(
    Array.from(
      Map.groupBy(points.filter(hasLargeWrite), ({ site }) => site),
      ([site, members]) => [`tear ${site}`, { variant: 'partial, ext4' as Variant, members }],
    ),
  )
  const pools = [acknowledged, all, tears, all, all].map((pool) => (pool.size > 0 ? pool : all))
  while (all.size > 0)
    for (const pool of pools)
      for (const { variant, members } of sampler.choose(pool, 1))
        yield { point: members[draw(members.length)] as P, seed: seedFor(variant, draw) }
}

const hasLargeWrite = ({ disk, phase }: Point): boolean =>
  phase !== 'creation' &&
  disk.pending(maxRecentChanges).some((change) => change.kind === 'data' && change.bytes.length > 2048)

function variantsAt({ disk, isAcknowledgement }: Point): Variant[] {
  const pending = disk.pending()
  if (isAcknowledgement) return pending.length > 0 ? ['all lost', 'partial'] : ['all lost']
  if (pending.some(({ kind }) => kind === 'data'))
    return ['kill', 'partial', 'partial, ext4', 'partial, ext4']
  return pending.length > 0 ? ['kill', 'partial'] : ['kill']
}
