/** Chooses the crash states to check. Rare sites are sampled as often as common ones. */
import { crc32 } from 'node:zlib'
import { type DiskChange, type FileSystemModel, partialSurvivors, type Survivors } from 'holdfast/disk'
import { type Source, seeded } from '../core/draw.ts'
import type { CrashPoint } from '../trace/recorder.ts'
import type { CoverageSampler } from './coverage-sampler.ts'

/** A point with a seed, which determines the surviving changes and the calls after recovery. */
export interface Sample<P> {
  readonly point: P
  readonly seed: number
}

const crashVariants = ['all lost', 'kill', 'partial', 'partial, journaled', 'failed writes lost'] as const

type Variant = (typeof crashVariants)[number]

export const variantOf = (seed: number): Variant => crashVariants[seed % crashVariants.length] as Variant

export const seedFor = (variant: Variant, draw: Source): number =>
  draw(2 ** 16) * crashVariants.length + crashVariants.indexOf(variant)

export const withChanges = (survivors: Survivors, changes: readonly DiskChange[]): Survivors =>
  new Map([...survivors, ...changes.map(({ number }) => [number, 'whole'] as const)])

export function survivorsOf(
  { point, seed }: Sample<CrashPoint<unknown>>,
  model: FileSystemModel = 'posix',
): Survivors {
  const [variant, pending] = [variantOf(seed), point.disk.pending()]
  if (variant === 'all lost') return point.disk.complete(new Map(), model)
  if (variant === 'kill') return withChanges(new Map(), pending)
  if (variant === 'failed writes lost')
    return withChanges(
      new Map(),
      pending.filter(({ hasFailed }) => !hasFailed),
    )
  const partial = partialSurvivors(pending, seeded(seed))
  return point.disk.complete(partial, variant === 'partial' ? model : 'ext4')
}

export function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const item of items) {
    const group = groups.get(keyOf(item)) ?? []
    group.push(item)
    groups.set(keyOf(item), group)
  }
  return groups
}

export const shuffle = <T>(items: readonly T[], draw: Source): T[] =>
  items
    .map((item) => ({ item, rank: draw(2 ** 30) }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item)

/**
 * Yields `count` samples. One in five, including the first, loses all unsynced changes right after an
 * acknowledgement, which exposes a missing sync. Another one in five interrupts a large write, because those
 * can tear in many ways.
 */
export function* sampleCrashes<P extends CrashPoint<unknown>>(
  points: readonly P[],
  count: number,
  sampler: CoverageSampler,
  draw: Source,
): Generator<Sample<P>> {
  const classes = [...groupBy(points, ({ site }) => site)].flatMap(([site, members]) =>
    variantsAt(members).map((variant, at) => [`${at} ${site}`, { variant, members }] as const),
  )
  const all = new Map(shuffle(classes, draw))
  const acknowledged = new Map(
    [...all].filter(([, { variant, members }]) => variant === 'all lost' && members[0]?.isAcknowledgement),
  )
  const last = points.findLast(({ isAcknowledgement }) => isAcknowledgement)
  if (last !== undefined) yield { point: last, seed: seedFor('all lost', draw) }
  const tears = new Map(
    Array.from(
      groupBy(points.filter(hasLargeWrite), ({ site }) => site),
      ([site, members]) => [`tear ${site}`, { variant: 'partial, journaled' as Variant, members }],
    ),
  )
  const pools = [acknowledged, all, all, tears, all].map((pool) => (pool.size > 0 ? pool : all))
  for (let at = last === undefined ? 0 : 1; at < count; at++)
    for (const { variant, members } of sampler.choose(pools[at % pools.length] ?? all, 1))
      yield { point: members[draw(members.length)] as P, seed: seedFor(variant, draw) }
}

const hasLargeWrite = ({ disk, phase }: CrashPoint<unknown>): boolean =>
  phase !== 'creation' &&
  disk.pending().some((change) => change.kind === 'data' && change.bytes.length > 2048)

function variantsAt([point]: readonly CrashPoint<unknown>[]): Variant[] {
  const pending = point?.disk.pending() ?? []
  if (point?.isAcknowledgement) return pending.length > 0 ? ['all lost', 'partial'] : ['all lost']
  if (pending.some(({ kind }) => kind === 'data'))
    return ['kill', 'partial', 'partial, journaled', 'partial, journaled']
  return pending.length > 0 ? ['kill', 'partial'] : ['kill']
}

const siteHash = ({ site }: { readonly site: string }): number => crc32(site) % 36 ** 4

/** Encodes a sample as three fault parameters that stay meaningful when the history shrinks. */
export function encodeSample<P extends { readonly site: string }>(
  points: readonly P[],
  { point, seed }: Sample<P>,
): number[] {
  return [siteHash(point), points.filter(({ site }) => site === point.site).indexOf(point), seed]
}

/** Returns the encoded sample, if its point still exists, and then the last ones at the same site. */
export function decodeSamples<P extends { readonly site: string }>(
  points: readonly P[],
  [hash, at = 0, seed = 0]: readonly number[],
): Sample<P>[] {
  const similar = points.filter((point) => siteHash(point) === hash)
  return [...new Set([...similar.slice(at, at + 1), ...similar.slice(-2).reverse()])].map((point) => ({
    point,
    seed,
  }))
}
