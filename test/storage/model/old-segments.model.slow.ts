import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Draw, seeded } from '../../../conformance/src/core/draw.ts'
import { openLog } from '../../../src/api/holdfast.ts'
import { Path } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { recordHeaderBytes, salvageJournal, segmentName } from '../../../src/storage/journal/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { tamperWithSeals } from '../../support/seals.ts'
import { readIfIntact, setMeta, steps } from './journal-fixtures.ts'

test('corruption in an old segment loses only the entries of its record, and brings back none', async () => {
  const step = fc.record({ removed: fc.nat(2), added: fc.nat(2), isAtomic: fc.boolean() })
  const property = fc.property(fc.nat(), steps(step, 12), async (seed, history) => {
    const disk = new SimulatedDisk()
    const model: string[] = []
    using log = openLog('/log', { fileSystem: disk, segmentBytes: 4096, create: true })
    for (const [at, { removed, added, isAtomic }] of history.entries()) {
      const from = Math.max(0, model.length - removed)
      const texts = Array.from({ length: added }, (_, entry) => `<${at}.${entry}>`)
      if (!isAtomic) log.writeSync([{ kind: 'replaceSuffix', from, entries: [] }, setMeta('vote', 10)])
      log.writeSync([{ kind: 'replaceSuffix', from, entries: texts.map((text) => Buffer.from(text)) }])
      model.splice(from, model.length, ...texts)
    }
    fc.pre(model.length > 0)
    const [{ commits = [] } = {}] = salvageJournal(new Path('/log', disk), { log: 'log', kind: 'log' })
    // Start a new segment, because recovery verifies all of the last one.
    log.writeSync([setMeta('filler', 4000)])
    const random = seeded(seed)
    for (const { offset, body } of commits.flatMap(({ records }) => records)) {
      const expected = model.map((text) => (body.includes(text) ? undefined : text))
      // Reads parse some fields before they verify them: the body length, change length, first index and count.
      const fields = [8, ...[0, 4, 12].map((at) => recordHeaderBytes + at)]
      for (const field of [...fields, random(recordHeaderBytes + body.length)]) {
        const flip = [`/log/${segmentName(1)}`, offset + field, random(8)] as const
        disk.flipBit(...flip)
        // The owner indexed the segment before the corruption, and a new reader does so afterwards.
        const restarted = disk.kill()
        tamperWithSeals(new Path('/log', restarted), 'log', new Draw(random))
        using reopened = openLog('/log', { fileSystem: restarted, segmentBytes: 4096 })
        // An idle log forgets the record that it has read last.
        disk.advanceTime(10_000)
        for (const reader of [log, reopened])
          expect(model.map((_, index) => readIfIntact(reader, index))).toEqual(expected)
        disk.flipBit(...flip)
      }
    }
  })
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'a corrupt length hides later records'.
      [
        0,
        [
          { removed: 0, added: 1, isAtomic: false },
          { removed: 0, added: 1, isAtomic: false },
        ],
      ],
    ]),
  )
})
