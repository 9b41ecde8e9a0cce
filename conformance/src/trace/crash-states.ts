/** Names crash states by a point and a few numbers, so that a replay token can hold them. */
import { crc32 } from 'node:zlib'
import {
  type DiskChange,
  type DiskState,
  type FileSystemModel,
  numberOutcomes,
  partialSurvivors,
  type Survivors,
} from 'holdfast/internal/disk'
import { type Source, seeded } from '../core/draw.ts'
import type { CrashPoint } from './recorder.ts'

export interface Sample<P> {
  readonly point: P
  /** Determines the variant, its random choices, and the calls after recovery. */
  readonly seed: number
  /**
   * For `one lost`, the change, counted from the newest. For `numbered`, the outcome. For a crash from which a
   * history continues, see `restartFrom`. Default: 0.
   */
  readonly index?: number
}

/** The ways to select the unsynced changes that survive. */
const variants = [
  'all lost',
  'kill',
  'partial',
  'partial, ext4',
  'failed writes lost',
  'one lost',
  'numbered',
] as const

export type Variant = (typeof variants)[number]

export const variantOf = (seed: number): Variant => variants[seed % variants.length] as Variant

export const seedFor = (variant: Variant, draw: Source): number =>
  draw(2 ** 16) * variants.length + variants.indexOf(variant)

export const withChanges = (survivors: Survivors, changes: readonly DiskChange[]): Survivors =>
  new Map([...survivors, ...changes.map(({ number }) => [number, 'whole'] as const)])

function selectSurvivors({ point, seed, index = 0 }: Sample<CrashPoint<unknown>>): Survivors {
  const pending = point.disk.pending()
  const keep = (survives: (change: DiskChange) => boolean) => withChanges(new Map(), pending.filter(survives))
  switch (variantOf(seed)) {
    case 'all lost':
      return new Map()
    case 'kill':
      return keep(() => true)
    case 'failed writes lost':
      return keep(({ hasFailed }) => !hasFailed)
    case 'one lost':
      return keep(({ number }) => number !== pending.at(-1 - index)?.number)
    case 'numbered':
      return numberOutcomes(pending).at(index)
    case 'partial':
      return partialSurvivors(pending, seeded(seed))
    case 'partial, ext4':
      return point.disk.complete(partialSurvivors(pending, seeded(seed)), 'ext4')
  }
}

export const survivorsOf = (sample: Sample<CrashPoint<unknown>>, model: FileSystemModel): Survivors =>
  sample.point.disk.complete(selectSurvivors(sample), model)

/** Returns the disk after a crash. After a kill, its unsynced changes are still unsynced. */
export const diskAfter = (sample: Sample<CrashPoint<unknown>>, model: FileSystemModel): DiskState =>
  variantOf(sample.seed) === 'kill'
    ? sample.point.disk
    : sample.point.disk.afterPowerLoss(survivorsOf(sample, model))

export const shuffle = <T>(items: readonly T[], draw: Source): T[] =>
  items
    .map((item) => ({ item, rank: draw(2 ** 30) }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item)

const siteHash = (site: string): number => crc32(site) % 36 ** 4

/** The number of fault parameters that encode one sample. */
export const sampleLength = 4

/** Encodes a sample as fault parameters that stay meaningful when the history shrinks. */
export function encodeSample<P extends { readonly site: string }>(
  points: readonly P[],
  { point, seed, index = 0 }: Sample<P>,
): number[] {
  const occurrence = points.filter(({ site }) => site === point.site).indexOf(point)
  return [siteHash(point.site), occurrence, seed, index]
}

/** Returns the encoded sample, if its point still exists, and then the last ones at the same site. */
export function decodeSamples<P extends { readonly site: string }>(
  points: readonly P[],
  [hash, occurrence = 0, seed = 0, index = 0]: readonly number[],
): Sample<P>[] {
  const similar = points.filter(({ site }) => siteHash(site) === hash)
  const candidates = new Set([...similar.slice(occurrence, occurrence + 1), ...similar.slice(-2).reverse()])
  return Array.from(candidates, (point) => ({ point, seed, index }))
}
