/** Checks that no command, however it was produced, can stop a store or make two stores differ. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { type Command, decodeCommand, encodeCommand } from '../../../src/state/kv/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { fileAdapter, lmdbAdapter, startStore } from './adapters.ts'
import { computeDigest } from './expectations.ts'

const data = fc
  .tuple(fc.constantFrom(0, 1, 1, 2, 1024, 1025), fc.constantFrom(0, 255))
  .map(([length, byte]) => Buffer.alloc(length, byte))
/** Objects with any combination of fields, including those of other kinds. */
const candidate = fc.record({
  kind: fc.constantFrom('noop', 'put', 'delete', 'cas', 'touch', 'malformed'),
  key: fc.option(data, { nil: undefined }),
  value: fc.option(data, { nil: undefined, freq: 2 }),
  expected: fc.oneof(data, fc.constantFrom(null, undefined, undefined)),
  ttlMs: fc.constantFrom(undefined, undefined, 0, 1, 5, -1, Number.NaN, Number.MAX_SAFE_INTEGER),
}) as fc.Arbitrary<Command>

function isAccepted(command: Command): boolean {
  try {
    return encodeCommand(command).length > 0
  } catch (error) {
    if (error instanceof InvalidArgumentError) return false
    throw error
  }
}

const quota = fc.record({
  kind: fc.constant('quota' as const),
  quotaBytes: fc.constantFrom(0, 1, 4, 1030, 3000, -1, 0.5, Number.MAX_SAFE_INTEGER),
})
const command = fc.oneof({ arbitrary: candidate.filter(isAccepted), weight: 8 }, quota.filter(isAccepted))
const mutated = fc.tuple(command, fc.nat(20), fc.nat(255)).map(([valid, offset, byte]) => {
  const bytes = encodeCommand(valid)
  bytes[offset % bytes.length] = byte
  return bytes
})
const payload = fc.oneof({ arbitrary: command.map(encodeCommand), weight: 4 }, mutated, fc.uint8Array())

test('decodes every command that it agrees to encode', async () => {
  await fc.assert(
    fc.property(command, (valid) => void expect(decodeCommand(encodeCommand(valid))).toEqual(valid)),
    propertyParameters(40),
  )
})

test('applies arbitrary bytes identically, regardless of backend, batch boundaries and empty batches', async () => {
  const [split, whole] = [await startStore(fileAdapter), await startStore(lmdbAdapter)]
  const entry = fc.record({
    gap: fc.nat(3),
    elapsedMs: fc.nat(3),
    payloads: fc.array(payload, { maxLength: 4 }),
  })
  const property = fc.property(fc.array(entry, { minLength: 1 }), async (entries) => {
    const commands = []
    const results = []
    for (const { gap, elapsedMs, payloads } of entries) {
      let { index, time, revision } = split.applied()
      const at = { index: index + 1 + gap, term: 1, time: time + elapsedMs }
      const batch = payloads.map((bytes) => ({
        ...at,
        revision: ++revision,
        command: split.codec.decode(bytes),
      }))
      commands.push(...batch)
      results.push(...(await split.applyBatch(batch, { ...at, revision })))
    }
    expect(await whole.applyBatch(commands, split.applied())).toEqual(results)
    expect(await computeDigest(whole)).toEqual(await computeDigest(split))
  })
  await fc.assert(property, { ...propertyParameters(8), endOnFailure: true })
})
