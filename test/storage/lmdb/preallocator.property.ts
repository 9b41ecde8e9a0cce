/** The estimates must cover every transaction, or a full disk would leave it in doubt instead of rejecting it. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { LogOp, LogStore } from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, openLmdbLogIn } from '../../../src/api/lmdb.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

const work = fc.record({
  kind: fc.constantFrom('append', 'append', 'replace', 'trim', 'vote', 'put', 'remove'),
  logs: fc.constantFrom(1, 100),
  /** A steady load tests what the estimates remember from earlier transactions. */
  repeats: fc.constantFrom(1, 1, 4),
  count: fc.constantFrom(1, 20, 1000),
  bytes: fc.oneof(
    fc.integer({ min: 0, max: 200 }),
    fc.integer({ min: 1300, max: 2100 }),
    fc.integer({ min: 0, max: 20_000 }),
  ),
})

function change({ firstIndex, nextIndex }: LogStore, kind: string, entries: Uint8Array[]): LogOp {
  if (kind === 'append') return { kind, entries }
  if (kind === 'trim') return { kind, upTo: Math.min(nextIndex, firstIndex + entries.length) }
  if (kind === 'vote') return { kind: 'setMeta', key: 'vote', value: entries[0] as Uint8Array }
  return { kind: 'replaceSuffix', from: Math.floor((firstIndex + nextIndex) / 2), entries }
}

test('leaves the reserve unused after every transaction', async () => {
  const history = fc.noBias(fc.array(work, { minLength: 1, maxLength: 12, size: 'max' }))
  const property = fc.property(history, async (steps) => {
    using environment = LmdbEnvironment.open(fastDirectory(), { create: true })
    const database = environment.openDatabase('keys', { create: true })
    const logs = Array.from({ length: 100 }, (_, at) => openLmdbLogIn(environment, `${at}`, { create: true }))
    // Three levels.
    for (const log of logs.slice(0, 30))
      log.writeSync([{ kind: 'append', entries: Array(450).fill(new Uint8Array(1500)) }])
    // A reader keeps LMDB from reusing pages, so that every copy takes new space.
    const pin = environment.pin([])
    const repeated = steps.flatMap((step) => Array<typeof step>(step.repeats).fill(step))
    for (const { kind, logs: logCount, count, bytes } of repeated) {
      const value = new Uint8Array(bytes)
      if (kind === 'put' || kind === 'remove')
        environment.transact(() => {
          // A prime stride spreads the accesses over all keys.
          for (let at = 0; at < count; at++) database?.[kind](Buffer.from(`${(at * 7919) % 5000}`), value)
        })
      else {
        const entries = Array(Math.ceil(count / logCount)).fill(value)
        await Promise.all(logs.slice(0, logCount).map((log) => log.write([change(log, kind, entries)])))
      }
      const { sizeBytes, usedBytes } = environment.stats()
      expect(sizeBytes - usedBytes).toBeGreaterThan(896 * 1024)
    }
    pin.release()
  })
  await fc.assert(property, propertyParameters(3))
})
