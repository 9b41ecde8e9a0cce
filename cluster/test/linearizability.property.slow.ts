import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { SeededRandom } from '../../failpoints/index.ts'
import { propertyParameters } from '../../test/support/property-parameters.ts'
import { findViolation, type Operation } from './linearizability.ts'

const value = fc.constantFrom(undefined, 'a', 'b')
const time = fc.integer({ min: 0, max: 12 })

/** Short random histories, most of which are not linearizable. */
const histories = fc.array(
  fc
    .record({
      kind: fc.constantFrom('read' as const, 'write' as const),
      key: fc.constant('x'),
      value,
      calledAt: time,
      duration: fc.option(time, { nil: undefined, freq: 4 }),
    })
    .map(({ duration, ...rest }): Operation => {
      return { ...rest, returnedAt: duration === undefined ? undefined : rest.calledAt + duration }
    }),
  { maxLength: 6 },
)

/** Checks by brute force: tries every order, with every subset of the operations of unknown outcome. */
function isLinearizable(rest: readonly Operation[], value: string | undefined): boolean {
  if (rest.every(({ returnedAt }) => returnedAt === undefined)) return true
  return rest.some((next) => {
    const others = rest.filter((other) => other !== next)
    if (others.some(({ returnedAt = Number.POSITIVE_INFINITY }) => returnedAt < next.calledAt)) return false
    if (next.kind === 'write') return isLinearizable(others, next.value)
    return (next.returnedAt === undefined || next.value === value) && isLinearizable(others, value)
  })
}

test('the checker agrees with a brute-force search', async () => {
  await fc.assert(
    fc.property(histories, (history) => {
      assert.equal(findViolation(history) === undefined, isLinearizable(history, undefined))
    }),
    propertyParameters(500),
  )
})

/** Generates a linearizable history of 20 clients in which some responses are lost. */
function correctHistory(seed: number): Operation[] {
  const random = new SeededRandom(seed)
  const calls = Array.from({ length: 20 }, (_, client) => {
    let now = 0
    return Array.from({ length: 300 }, (__, count) => {
      const calledAt = now + random.fraction()
      const effectAt = calledAt + random.fraction()
      now = effectAt + random.fraction()
      const kind = random.pick<'read' | 'write'>(['read', 'write'])
      return {
        kind,
        key: random.pick(['x', 'y', 'z']),
        value: `${client}.${count}`,
        calledAt,
        effectAt,
        returnedAt: now,
      }
    })
  })
  const values = new Map<string, string>()
  return calls
    .flat()
    .sort((a, b) => a.effectAt - b.effectAt)
    .map(({ effectAt, ...call }): Operation => {
      const isLost = random.chance(0.05)
      // Half of the writes without a response never take effect.
      if (call.kind === 'write' && !(isLost && random.chance(0.5))) values.set(call.key, call.value)
      const value = call.kind === 'write' ? call.value : values.get(call.key)
      return { ...call, value, returnedAt: isLost ? undefined : call.returnedAt }
    })
}

/**
 * Parses sequential operations on key `x`, timed after the generated history. `=a` is a write, `a` is a read,
 * and `?=a` is a write with an unknown outcome.
 */
function parseSuffix(texts: string): Operation[] {
  return texts.split(' ').map((text, at) => ({
    kind: text.includes('=') ? 'write' : 'read',
    key: 'x',
    value: text.replace(/^.*=/, ''),
    calledAt: 1e6 + 2 * at,
    returnedAt: text.startsWith('?') ? undefined : 1e6 + 2 * at + 1,
  }))
}

const suffixes = {
  '=a a =b b': 'correct',
  '?=a =b b a': 'correct, because the first write was delayed',
  '=a =b a': 'a stale read',
  '=a b': 'a lost write',
  '?=a a =b b a': 'a write that was applied twice',
}

test.each(Object.entries(suffixes))(
  'classifies a long history ending in %s as %s',
  async (suffix, verdict) => {
    await fc.assert(
      fc.property(fc.nat({ max: 2 ** 32 - 1 }), (seed) => {
        const violation = findViolation([...correctHistory(seed), ...parseSuffix(suffix)])
        assert.equal(violation === undefined, verdict.startsWith('correct'))
        // The reported violation must be in the suffix.
        assert.ok(violation === undefined || violation.next.every(({ calledAt }) => calledAt >= 1e6))
      }),
      propertyParameters(10),
    )
  },
)
