import assert from 'node:assert/strict'
import { createContext } from 'node:vm'
import { MessageChannel, moveMessagePortToContext, receiveMessageOnPort } from 'node:worker_threads'
import * as fc from 'fast-check'
import { onTestFinished, test } from 'vitest'
import { compareBytes, createCborCodec } from '../../../src/base/codec/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const codec = createCborCodec<unknown>()

const anyText = fc.oneof(
  fc.string({ unit: 'grapheme' }),
  fc.string({ unit: 'binary', maxLength: 300, size: 'max' }),
)
/** Code points that decoders treat specially, and that a uniform choice would almost never draw. */
const special = fc.string({ unit: fc.constantFrom(...'\0\ufeff\ufffd\ufffe\u2028\u{10ffff}'), maxLength: 2 })
const text = fc.tuple(special, anyText, special).map((parts) => parts.join(''))
const leaf = fc.oneof(
  fc.constantFrom<unknown>(
    undefined,
    null,
    true,
    false,
    Number.NaN,
    Number.POSITIVE_INFINITY,
    Number.NEGATIVE_INFINITY,
  ),
  text,
  fc.integer(),
  fc.maxSafeInteger(),
  // Exclude -0, which decodes as 0.
  fc.double().map((value) => value + 0),
  fc.bigInt(),
  fc.bigInt({ min: -(2n ** 65n), max: 2n ** 65n }),
  fc.uint8Array({ maxLength: 40 }),
  fc.date({ noInvalidDate: true }),
  fc.date({ noInvalidDate: true, min: new Date(0), max: new Date(4_294_967_296_000) }),
)
/** All value types that the codec supports. */
const value = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { depthSize: 'small', withCrossShrink: true },
    leaf,
    fc.array(tie('value'), { maxLength: 30 }),
    fc.dictionary(
      text.filter((name) => name !== '__proto__'),
      tie('value'),
      { maxKeys: 6, noNullPrototype: true },
    ),
    fc.array(fc.tuple(tie('value'), tie('value')), { maxLength: 5 }).map((pairs) => new Map(pairs)),
    fc.array(tie('value'), { maxLength: 5 }).map((items) => new Set(items)),
  ),
})).value

/** Returns the result of `body`, or `undefined` if it throws. Asserts that it throws only an `Error`. */
function attempt<T>(body: () => T): { readonly result: T } | undefined {
  try {
    return { result: body() }
  } catch (error) {
    assert.ok(error instanceof Error, String(error))
    return undefined
  }
}

function roundTripsExactly(date: Date): boolean {
  const time = date.getTime()
  return Number.isNaN(time) || Math.round((time / 1000) * 1000) === time
}

test('supported values round-trip', async () => {
  await fc.assert(
    fc.property(value, (input) => {
      const encoded = attempt(() => codec.encode(input))
      if (encoded === undefined) {
        // The only rejected values here are dates that would lose precision.
        assert.ok(fc.stringify(input).includes('Date'))
        return
      }
      assert.deepStrictEqual(codec.decode(encoded.result), input)
    }),
    propertyParameters(300),
  )
})

test('a value from another realm has the same encoding', async () => {
  const { port1, port2 } = new MessageChannel()
  const receiver = moveMessagePortToContext(port2, createContext())
  onTestFinished(() => port1.close())
  await fc.assert(
    fc.property(value, (input) => {
      port1.postMessage([input])
      const foreign = receiveMessageOnPort(receiver)?.message
      assert.notEqual(foreign.constructor, Array)
      assert.deepStrictEqual(
        attempt(() => codec.encode({ foreign })),
        attempt(() => codec.encode({ foreign: [input] })),
      )
    }),
    propertyParameters(300),
  )
})

test('a date round-trips unless it would lose precision, in which case it is rejected', async () => {
  await fc.assert(
    fc.property(fc.date({ noInvalidDate: true }), (date) => {
      const encoded = attempt(() => codec.encode(date))
      assert.equal(encoded !== undefined, roundTripsExactly(date))
      if (encoded) assert.deepStrictEqual(codec.decode(encoded.result), date)
    }),
    propertyParameters(300),
  )
})

test('an arbitrary value either round-trips or is rejected', async () => {
  const anything = fc.anything({
    withBigInt: true,
    withBoxedValues: true,
    withDate: true,
    withMap: true,
    withNullPrototype: true,
    withObjectString: true,
    withSet: true,
    withSparseArray: true,
    withTypedArray: true,
    withUnicodeString: true,
  })
  await fc.assert(
    fc.property(anything, (input) => {
      const encoded = attempt(() => codec.encode(input))
      if (encoded === undefined) return
      const decoded = codec.decode(encoded.result)
      // The first round trip normalizes null prototypes, holes and -0, so only the second is exact.
      // Compare as text, because `deepStrictEqual` takes two invalid dates for different values.
      assert.equal(fc.stringify(codec.decode(codec.encode(decoded))), fc.stringify(decoded))
      assert.ok(isLooselyEqual(decoded, input), `${fc.stringify(decoded)} for ${fc.stringify(input)}`)
    }),
    propertyParameters(300, [[new Date(Number.NaN)]]),
  )
})

/** Counts the values in `decoded`, and asserts that the codec supports each. */
function countSupported(decoded: unknown): number {
  if (typeof decoded !== 'object' || decoded === null) return 1
  const { constructor: type } = Object.getPrototypeOf(decoded)
  if (decoded instanceof Date || decoded instanceof Uint8Array) return 1
  assert.ok([Array, Map, Set, Object].includes(type), `decoded an instance of ${type.name}`)
  const members = type === Object ? Object.values(decoded) : [...(decoded as unknown[]).values()]
  return members.reduce((count: number, member) => count + countSupported(member), 1)
}

/** Without validation, the decoder returns instances of its own classes, and can repeat parts of its input. */
function assertDecodesSafely(bytes: Uint8Array): void {
  const decoded = attempt(() => codec.decode(bytes))
  if (decoded !== undefined) assert.ok(countSupported(decoded.result) <= bytes.length)
}

test('decoding a corrupt encoding returns a supported value or throws an Error', async () => {
  const corruption = fc.array(fc.tuple(fc.nat(), fc.nat({ max: 255 })), { minLength: 1, maxLength: 5 })
  await fc.assert(
    fc.property(value, corruption, fc.nat(), fc.boolean(), (input, changes, cut, isCut) => {
      const encoded = attempt(() => codec.encode(input))
      if (encoded === undefined) return
      const bytes = encoded.result
      for (const [position, byte] of changes) bytes[position % bytes.length] = byte
      assertDecodesSafely(isCut ? bytes.subarray(0, cut % bytes.length) : bytes)
    }),
    propertyParameters(500),
  )
})

/** Malicious fragments: headers with huge lengths, extension tags and truncated content. */
const item: fc.Arbitrary<Uint8Array> = fc.oneof(
  { weight: 3, arbitrary: fc.uint8Array({ minLength: 1, maxLength: 3 }) },
  {
    weight: 4,
    arbitrary: fc
      .tuple(
        fc.nat({ max: 7 }),
        fc.integer({ min: 24, max: 27 }),
        fc.oneof(fc.nat({ max: 12 }), fc.nat(), fc.constant(0xffff_ffff)),
      )
      .map(([major, info, argument]) => {
        const bytes = Buffer.alloc(1 + (1 << (info - 24)))
        bytes[0] = (major << 5) | info
        bytes.writeUIntBE(
          argument % 256 ** Math.min(4, bytes.length - 1),
          bytes.length - Math.min(4, bytes.length - 1),
          Math.min(4, bytes.length - 1),
        )
        return bytes
      }),
  },
  {
    weight: 4,
    arbitrary: fc
      .constantFrom(
        0,
        1,
        2,
        3,
        4,
        6,
        14,
        27,
        28,
        29,
        51,
        64,
        86,
        105,
        258,
        259,
        0xdff9,
        0xdffe,
        0xdfff,
        0xe000,
        0xd9f7,
      )
      .map((tag) => {
        const bytes = Buffer.from([0xd9, 0, 0])
        bytes.writeUInt16BE(tag, 1)
        return bytes
      }),
  },
  {
    weight: 2,
    arbitrary: fc
      .constantFrom('9f', 'bf', '5f', '7f', 'ff', '80', 'a0', '81', 'a1')
      .map((hex) => Buffer.from(hex, 'hex')),
  },
)

test('decoding malicious input returns a supported value or throws an Error', async () => {
  await fc.assert(
    fc.property(fc.array(item, { maxLength: 40, size: 'max' }), (items) => {
      // Most sequences of fragments are not one value, so try each prefix.
      for (const count of items.keys()) assertDecodesSafely(Buffer.concat(items.slice(0, count + 1)))
      assert.equal(({} as { polluted?: unknown }).polluted, undefined)
      assert.equal(Object.keys(Object.prototype).length, 0)
    }),
    propertyParameters(500),
  )
})

test('encoding is independent of earlier calls, including failed ones', async () => {
  const maybeBad = fc.oneof(
    value,
    value.map((inner) => [inner, () => 1]),
  )
  await fc.assert(
    fc.property(fc.array(maybeBad, { maxLength: 5 }), value, (earlier, input) => {
      const used = createCborCodec<unknown>()
      for (const element of earlier) attempt(() => used.encode(element))
      const fresh = attempt(() => createCborCodec<unknown>().encode(input))
      assert.deepStrictEqual(
        attempt(() => used.encode(input)),
        fresh,
      )
    }),
    propertyParameters(50),
  )
})

/** Compares two values, ignoring the normalizations that the codec documents. */
function isLooselyEqual(a: unknown, b: unknown): boolean {
  if (Object.is(a, b) || a === b) return true
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false
  if (a instanceof Map && b instanceof Map) return isLooselyEqual([...a], [...b])
  if (a instanceof Set && b instanceof Set) return isLooselyEqual([...a], [...b])
  if (a instanceof Date && b instanceof Date) return Object.is(a.getTime(), b.getTime())
  if (a instanceof Uint8Array && b instanceof Uint8Array) return compareBytes(a, b) === 0
  if (Array.isArray(a) !== Array.isArray(b)) return false
  if (Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((element, position) => isLooselyEqual(element, b[position]))
  }
  const names = Object.keys(b)
  return (
    Object.keys(a).length === names.length &&
    names.every((name) =>
      isLooselyEqual((a as Record<string, unknown>)[name], (b as Record<string, unknown>)[name]),
    )
  )
}

// The decoder selects one of three algorithms by length.
test.each([0, 20, 70])(
  'a Unicode scalar value round-trips at both ends of %i other characters',
  async (length) => {
    const scalar = fc.oneof(fc.nat(0x7ff), fc.nat(0xd7ff), fc.integer({ min: 0xe000, max: 0x10ffff }))
    const lengthBoundaries = [
      0, 0x7f, 0x80, 0xff, 0x100, 0x7ff, 0x800, 0xd7ff, 0xe000, 0xffff, 0x10000, 0x10ffff,
    ]
    const [byteOrderMark, replacementCharacter] = [0xfeff, 0xfffd]
    const examples = [...lengthBoundaries, byteOrderMark, replacementCharacter].map((code): [number] => [
      code,
    ])
    const property = fc.property(scalar, (code) => {
      const character = String.fromCodePoint(code)
      const text = character + 'x'.repeat(length) + character
      assert.deepEqual(codec.decode(codec.encode([text, text])), [text, text])
    })
    await fc.assert(property, propertyParameters(1000, examples))
  },
)
