import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { createRandom } from '../../failpoints/random.ts'

/** Returns one character per hit: `x` if the action fired, and `-` if not. */
function decisions(registry: FailpointRegistry, site: string, count: number): string {
  return Array.from({ length: count }, () => (registry.hit(site) === undefined ? '-' : 'x')).join('')
}

function fired(output: string): number {
  return output.split('x').length - 1
}

describe('a percentage', () => {
  test('is deterministic for a given seed and site', () => {
    const [first, second] = [new FailpointRegistry({ seed: 7 }), new FailpointRegistry({ seed: 7 })]
    first.arm('a', '50%return')
    second.arm('a', '50%return')
    expect(decisions(first, 'a', 1000)).toBe(decisions(second, 'a', 1000))
  })

  test('varies with the seed', () => {
    const [first, second] = [new FailpointRegistry({ seed: 7 }), new FailpointRegistry({ seed: 8 })]
    first.arm('a', '50%return')
    second.arm('a', '50%return')
    expect(decisions(first, 'a', 100)).not.toBe(decisions(second, 'a', 100))
  })

  test('varies with the site', () => {
    const registry = new FailpointRegistry({ seed: 7 })
    registry.configure('a=50%return;b=50%return')
    expect(decisions(registry, 'a', 100)).not.toBe(decisions(registry, 'b', 100))
  })

  test('is unaffected by activity at other sites', () => {
    const alone = new FailpointRegistry({ seed: 7 })
    alone.arm('a', '50%return')
    const crowded = new FailpointRegistry({ seed: 7 })
    crowded.configure('b=50%return;a=50%return')
    const output = Array.from({ length: 100 }, () => {
      crowded.hit('b')
      crowded.hit('z')
      return decisions(crowded, 'a', 1)
    }).join('')
    expect(output).toBe(decisions(alone, 'a', 100))
  })

  test('continues its random stream when the site is rearmed', () => {
    const once = new FailpointRegistry({ seed: 7 })
    once.arm('a', '50%return')
    const often = new FailpointRegistry({ seed: 7 })
    const output = Array.from({ length: 100 }, () => {
      using _armed = often.arm('a', '50%return')
      return decisions(often, 'a', 1)
    }).join('')
    expect(output).toBe(decisions(once, 'a', 100))
  })

  // The bounds are five standard deviations. Fixed seeds keep the test deterministic.
  test.each([
    [0, 1],
    [0.5, 2],
    [10, 3],
    [50, 4],
    [90, 5],
    [100, 6],
  ])('of %d fires at about that rate over 10,000 hits', (percent, seed) => {
    const registry = new FailpointRegistry({ seed })
    registry.arm('a', `${percent}%return`)
    const share = percent / 100
    const deviation = Math.sqrt(10_000 * share * (1 - share))
    expect(Math.abs(fired(decisions(registry, 'a', 10_000)) - 10_000 * share)).toBeLessThanOrEqual(
      5 * deviation,
    )
  })

  test('falls through to the next term when it does not fire', () => {
    const registry = new FailpointRegistry({ seed: 9 })
    registry.arm('a', '50%return(first)->50%return(second)')
    const counts = new Map<string | undefined, number>()
    for (let hit = 0; hit < 10_000; hit++) {
      const value = registry.hit('a')?.value
      counts.set(value, (counts.get(value) ?? 0) + 1)
    }
    expect(Math.abs((counts.get('first') ?? 0) - 5000)).toBeLessThan(250)
    expect(Math.abs((counts.get('second') ?? 0) - 2500)).toBeLessThan(220)
  })
})

describe('createRandom()', () => {
  test('distributes first values uniformly across similar seeds and stream names', () => {
    const draws = [
      ...Array.from({ length: 1000 }, (_, seed) => createRandom(seed, 'a')()),
      ...Array.from({ length: 1000 }, (_, site) => createRandom(1, `site.${site}`)()),
    ]
    const perTenth = Array.from({ length: 10 }, () => 0)
    for (const draw of draws) {
      expect(draw).toBeGreaterThanOrEqual(0)
      expect(draw).toBeLessThan(1)
      const tenth = Math.floor(draw * 10)
      perTenth[tenth] = (perTenth[tenth] ?? 0) + 1
    }
    for (const count of perTenth) expect(Math.abs(count - 200)).toBeLessThan(70)
  })

  test('produces a stable sequence', () => {
    // Changing the sequence would invalidate every recorded seed.
    const random = createRandom(42, 'log.commit.before')
    expect([random(), random(), random()]).toStrictEqual([
      0.13309798389673233, 0.1964593380689621, 0.6348975501023233,
    ])
  })
})
