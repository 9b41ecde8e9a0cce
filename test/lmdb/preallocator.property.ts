/** Preallocation must cover every transaction, because LMDB crashes if it encounters a full disk. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { type LmdbDatabase, LmdbEnvironment, type LmdbPin } from '../../src/lmdb/index.ts'
import { propertyParameters } from '../property-parameters.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

const numberedKey = (number: number): Uint8Array => Buffer.from(`key ${String(number).padStart(9, '0')}`)

interface Work {
  readonly kind: 'put' | 'append' | 'insert' | 'remove' | 'removeRange'
  readonly count: number
  readonly bytes: number
  readonly isPinned: boolean
}

const work = fc.record({
  kind: fc.constantFrom<Work['kind'][]>('put', 'append', 'append', 'insert', 'remove', 'removeRange'),
  count: fc.integer({ min: 1, max: 1000 }),
  bytes: fc.oneof(
    fc.integer({ min: 0, max: 200 }),
    fc.integer({ min: 1300, max: 2100 }),
    fc.integer({ min: 0, max: 20_000 }),
  ),
  isPinned: fc.boolean(),
})

/** Applies workloads to numbered keys. Range deletions advance `from`, and appends advance `to`. */
class Keys {
  from = 0
  to = 0

  do({ kind, count, bytes }: Work, database: LmdbDatabase): void {
    const value = new Uint8Array(bytes)
    for (let at = 0; at < count; at++) {
      // A prime stride spreads the accesses over all keys.
      const scatteredKey = numberedKey((at * 7919) % (this.to + 1))
      if (kind === 'put') database.put(scatteredKey, value)
      if (kind === 'append') database.insert(numberedKey(this.to++), value)
      if (kind === 'insert') database.insert(Buffer.from(`before ${numberedKey(this.to++)}`), value, false)
      if (kind === 'remove') database.remove(scatteredKey)
      if (kind === 'removeRange') database.removeInRange(numberedKey(this.from++))
    }
    this.to = Math.max(this.to, this.from)
  }
}

test('leaves preallocated space unused after every transaction', () => {
  const property = fc.property(fc.array(work, { minLength: 1, maxLength: 20 }), (steps) => {
    using environment = LmdbEnvironment.open(temporaryDirectory(), { create: true })
    const database = environment.openDatabase('keys', { create: true })
    const keys = new Keys()
    let pin: LmdbPin | undefined
    for (const step of steps) {
      pin?.release()
      pin = step.isPinned ? environment.pin(['keys']) : undefined
      environment.transact(() => database && keys.do(step, database))
      const { sizeBytes, usedBytes } = environment.stats()
      expect(sizeBytes - usedBytes).toBeGreaterThan(128 * 1024)
    }
    pin?.release()
  })
  fc.assert(property, propertyParameters(6))
})
