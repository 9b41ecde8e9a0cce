/**
 * Each seed enables a random subset of operations and faults. Omitting some lets the others reach states that
 * a uniform mix would rarely produce.
 * @see Groce et al. 2012, Swarm Testing
 */
import { crc32 } from 'node:zlib'
import type { DiskCall, DiskFault } from 'holdfast/disk'
import { Draw, type Source, seeded } from '../../core/draw.ts'

export type Swarm = ReturnType<typeof drawSwarm>

export function drawSwarm(seed: number) {
  const draw = new Draw(seeded(seed))
  const maybe = (weight: number): number => draw.below(2) * weight
  return {
    segmentBytes: draw.pick([4096, 16_384, 16_384, 65_536]),
    delayTicks: draw.pick([0, 1, 1, 3]),
    /** Whether the store is read in full between calls, which resets its caches. */
    isObserved: draw.below(4) === 0,
    hasShortTransfers: draw.below(3) === 0,
    failingCalls: draw.pick(['none', 'none', 'fsync', 'fsync', 'any'] as const),
    weights: {
      call: 40,
      tick: draw.pick([2, 20]),
      wait: maybe(2),
      idle: maybe(2),
      reopen: maybe(2),
      crash: maybe(4),
      fillOrFree: maybe(maybe(4)),
      strayFile: maybe(1),
    },
    rules: draw.pick(['posix', 'posix', 'windows'] as const),
    allowsCall: (kind: string): boolean => seeded(seed ^ crc32(kind))(4) > 0,
  }
}

export function drawFault(swarm: Swarm, { syscall }: DiskCall, random: Source): DiskFault | undefined {
  const { failingCalls, hasShortTransfers } = swarm
  if (
    failingCalls === 'fsync'
      ? syscall === 'fsync' && random(3) === 0
      : failingCalls === 'any' && random(8) === 0
  ) {
    const other = syscall === 'open' ? 'EMFILE' : 'ENOSPC'
    return { kind: 'error', code: syscall === 'read' || random(2) === 0 ? 'EIO' : other }
  }
  return hasShortTransfers && random(2) === 0 ? { kind: 'short' } : undefined
}
