/** Compares the chosen crash states with a brute-force list of all states. */

import * as fc from 'fast-check'
import { Content, DiskState, type FileSystemModel, rootInode } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import type { Survival } from '../../../src/disk/index.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { seeded } from '../../src/core/draw.ts'
import { chooseCrashes } from '../../src/faults/choose-crashes.ts'
import { CoverageSampler } from '../../src/faults/coverage-sampler.ts'
import { decodeSamples, diskAfter, encodeSample, type Sample } from '../../src/trace/crash-states.ts'
import { FileRoles } from '../../src/trace/file-roles.ts'
import type { CrashPoint } from '../../src/trace/recorder.ts'

type Point = CrashPoint<number>

const operation = fc.record({
  kind: fc.constantFrom('write', 'write', 'truncate', 'rename', 'sync', 'sync', 'acknowledge'),
  name: fc.constantFrom('a', 'b'),
  offset: fc.constantFrom(0, 500, 1024),
  length: fc.constantFrom(1, 20, 600),
  byte: fc.constantFrom(1, 2),
})

type Operation = typeof operation extends fc.Arbitrary<infer T> ? T : never

function record(operations: readonly Operation[]): Point[] {
  const roles = new FileRoles()
  let disk = DiskState.empty()
  let promises = 0
  return operations.map(({ kind, name, offset, length, byte }) => {
    const file = disk.namesIn(rootInode).get(name)
    const origin = { operation: 'write', syscall: kind, path: name } as const
    if (kind === 'acknowledge') promises += 1
    else if (kind === 'sync') disk = disk.flush(({ node }) => node === file || node === rootInode)
    else if (file === undefined) disk = disk.create(rootInode, name, new Content(), origin)
    else if (kind === 'write') disk = disk.write(file, offset, Buffer.alloc(length, byte), origin)
    else if (kind === 'truncate') disk = disk.resize(file, offset, origin)
    else disk = disk.rename({ directory: rootInode, name }, { directory: rootInode, name: 'c' }, origin)
    const isAcknowledgement = kind === 'acknowledge'
    return {
      site: `${kind} ${name}`,
      phase: 'use',
      isAcknowledgement,
      disk,
      promises,
      roles,
      stop: 'kill',
      siblings: [],
      closes: [],
      marks: () => [],
    }
  })
}

/** Lists the ways in which each unsynced change can survive. */
function listSurvivals({ disk }: Point): Map<number, (Survival | undefined)[]> {
  const survivals = new Map<number, (Survival | undefined)[]>()
  const boundaries = new Map<number, number[]>()
  for (const change of disk.pending()) {
    let parts: Survival[] = []
    if (change.kind === 'data') {
      const end = change.offset + change.bytes.length
      const crossed = [512, 1024, 1536].filter((boundary) => boundary > change.offset && boundary < end)
      boundaries.set(change.number, crossed)
      let subsets: number[][] = [[]]
      for (let sector = 0; sector <= crossed.length; sector++)
        subsets = [...subsets, ...subsets.map((subset) => [...subset, sector])]
      parts = subsets.slice(1, -1).map((sectors) => new Set(sectors))
    } else if (change.kind === 'size' && !change.isExplicit) parts = boundaries.get(change.number - 1) ?? []
    survivals.set(change.number, [undefined, ...parts, 'whole'])
  }
  return survivals
}

function* combine(survivals: [number, (Survival | undefined)[]][]): Generator<Map<number, Survival>> {
  const [first, ...rest] = survivals
  if (first === undefined) return yield new Map()
  for (const others of combine(rest))
    for (const survival of first[1])
      yield survival === undefined ? others : new Map(others).set(first[0], survival)
}

const identityOf = ({ disk, promises }: Point, survivors: Map<number, Survival>, model: FileSystemModel) =>
  `${disk.afterPowerLoss(disk.complete(survivors, model)).hash()} ${promises}`

/** Lists the states that lose exactly `count` changes, which is 0 or 1. */
const statesLosing = (points: readonly Point[], count: 0 | 1, model: FileSystemModel): string[] =>
  points.flatMap((point) => {
    const numbers = point.disk.pending().map(({ number }) => number)
    return (count === 0 ? [undefined] : numbers).map((lost) => {
      const kept = numbers.filter((number) => number !== lost)
      return identityOf(point, new Map(kept.map((number) => [number, 'whole'])), model)
    })
  })

test('checks each state at most once, all that fit, and kills and single losses first', async () => {
  const history = fc.array(operation, { maxLength: 24, size: 'max' })
  const models = fc.constantFrom<FileSystemModel>('posix', 'ext4')
  await fc.assert(
    fc.property(
      history,
      fc.integer({ min: 1, max: 120 }),
      models,
      fc.nat(),
      (operations, budget, model, seed) => {
        const points = record(operations)
        const identify = (sample: Sample<Point>) =>
          `${diskAfter(sample, model).hash()} ${sample.point.promises}`
        const options = { budget, identify, sampler: new CoverageSampler(), draw: seeded(seed) }
        const { samples, hasEveryKill } = chooseCrashes(points, options)
        const chosen = new Set(samples.map(identify))
        expect(chosen.size).toBe(samples.length)
        expect(samples.length).toBeLessThanOrEqual(budget + 1 + 2 * Math.ceil(budget / 3))
        for (const sample of samples)
          expect(decodeSamples(points, encodeSample(points, sample)).map(identify)[0]).toBe(identify(sample))

        const isMissed = (state: string): boolean => !chosen.has(state)
        const kills = statesLosing(points, 0, model)
        const simple = new Set([...kills, ...statesLosing(points, 1, model)])
        if (hasEveryKill) expect(kills.filter(isMissed)).toEqual([])
        if (points.length < budget) expect(hasEveryKill).toBe(true)
        if (simple.size < budget) expect([...simple].filter(isMissed)).toEqual([])

        const outcomes = points.map((point) => [...listSurvivals(point)])
        const counts = outcomes.map((all) => all.reduce((product, [, { length }]) => product * length, 1))
        if (counts.reduce((a, b) => a + b, 0) > 1000) return
        const all = new Set(
          points.flatMap((point, at) =>
            Array.from(combine(outcomes[at] ?? []), (survivors) => identityOf(point, survivors, model)),
          ),
        )
        expect([...chosen].filter((state) => !all.has(state))).toEqual([])
        expect(chosen.size).toBeGreaterThanOrEqual(Math.min(budget, all.size))
      },
    ),
    propertyParameters(12),
  )
})
