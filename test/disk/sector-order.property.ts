import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { seeded } from '../../conformance/src/core/draw.ts'
import { Content, DiskState, numberOutcomes, rootInode, sectorBytes } from '../../src/disk/index.ts'
import { randomSurvivors } from '../../src/disk/survivors.ts'
import { propertyParameters } from '../support/property-parameters.ts'

const all = () => true
const fileBytes = 3 * sectorBytes
const initial = DiskState.empty()
  .create(rootInode, 'a', new Content(fileBytes).write(0, Buffer.alloc(fileBytes, '-')))
  .flush(all)
const file = initial.namesIn(rootInode).get('a') as number
const read = (disk: DiskState, offset: number, length: number): string =>
  (disk.contentOf(file) as Content).read(offset, length).toString('latin1').padEnd(length, '\0')

const step = fc.record({
  kind: fc.constantFrom('write', 'write', 'synced write', 'truncate'),
  offset: fc.nat(fileBytes - 1),
  length: fc.integer({ min: 1, max: 2 * sectorBytes }),
})

test('every sector of a crash state is one that the file has had', async () => {
  const property = fc.property(fc.array(step), fc.nat(), (steps, seed) => {
    let disk = initial
    const versions = [disk]
    for (const [at, { kind, offset, length }] of steps.entries()) {
      const { changeCount } = disk
      // A size that ends within a sector would hide a part of it.
      if (kind === 'truncate')
        disk = disk.truncate(file, offset - (offset % sectorBytes)).resize(file, fileBytes)
      else disk = disk.write(file, offset, Buffer.alloc(Math.min(length, fileBytes - offset), 65 + at))
      if (kind === 'synced write') disk = disk.flush(({ number }) => number >= changeCount)
      versions.push(disk)
    }
    const crashed = disk.afterPowerLoss(randomSurvivors(disk.pending(), seeded(seed)))
    for (let offset = 0; offset < fileBytes; offset += sectorBytes)
      expect(versions.map((version) => read(version, offset, sectorBytes))).toContain(
        read(crashed, offset, sectorBytes),
      )
  })
  await fc.assert(property, propertyParameters(300))
})

test('a failed flush keeps its writes in order, but a later write can persist without them', () => {
  const disk = initial
    .write(file, 0, Buffer.from('a'))
    .write(file, 1, Buffer.from('b'))
    .failFlush(all)
    .write(file, 2, Buffer.from('c'))
    .flush(all)
  const { count, at } = numberOutcomes(disk.pending())
  const outcomes = Array.from({ length: count }, (_, index) => read(disk.afterPowerLoss(at(index)), 0, 3))
  expect(new Set(outcomes)).toEqual(new Set(['--c', 'a-c', 'abc']))
})
