import { AssertionError } from 'node:assert'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import {
  builtInSites,
  type FailpointCallback,
  FailpointError,
  FailpointRegistry,
  type FailpointSite,
  FailpointUsageError,
} from '../../failpoints/index.ts'
import { errorOf } from '../thrown-by.ts'

function siteNamed(name: string): FailpointSite {
  return { name, description: `Description of ${name}`, onReturn: `Effect of return at ${name}` }
}

/** Creates a registry with the given sites and a fixed seed. */
function createRegistry(...names: string[]): FailpointRegistry {
  const registry = new FailpointRegistry({ seed: 1 })
  registry.declare(names.map(siteNamed))
  return registry
}

/**
 * Hits `site` `count` times and concatenates the outcomes: the returned value, `-` for none, `!` for a throw.
 */
function outcomes(registry: FailpointRegistry, site: string, count: number): string {
  let output = ''
  for (let hit = 0; hit < count; hit++) {
    try {
      output += registry.hit(site)?.value ?? '-'
    } catch (error) {
      expect(error).toBeInstanceOf(FailpointError)
      output += '!'
    }
  }
  return output
}

function ownSites(registry: FailpointRegistry) {
  return registry.sites().filter(({ name }) => !builtInSites.some((site) => site.name === name))
}

function hitsOf(registry: FailpointRegistry, site: string): number | undefined {
  return ownSites(registry).find(({ name }) => name === site)?.hits
}

describe('declare()', () => {
  test('lists sites in name order with their descriptions', () => {
    const registry = createRegistry('b.two', 'a.one')
    expect(ownSites(registry)).toStrictEqual([
      { ...siteNamed('a.one'), canHold: false, hits: 0, held: 0, armed: undefined },
      { ...siteNamed('b.two'), canHold: false, hits: 0, held: 0, armed: undefined },
    ])
  })

  test('ignores an identical redeclaration', () => {
    const registry = createRegistry('a')
    registry.arm('a', 'return(x)')
    registry.hit('a')
    registry.declare([siteNamed('a'), siteNamed('a')])
    expect(ownSites(registry)).toStrictEqual([
      { ...siteNamed('a'), canHold: false, hits: 1, held: 0, armed: 'return(x)' },
    ])
  })

  test.each([
    ['description', { ...siteNamed('a'), description: 'Another' }],
    ['onReturn', { ...siteNamed('a'), onReturn: 'Another' }],
  ])('rejects a redeclaration with a different %s', (_, site) => {
    const registry = createRegistry('a')
    const error = errorOf(() => registry.declare([siteNamed('b'), site]))
    expect(error).toHaveProperty('code', 'FAILPOINT_DECLARATION')
    expect(String(error)).toContain('site "a"')
    expect(ownSites(registry).map(({ name }) => name)).toStrictEqual(['a'])
  })

  test('rejects conflicting declarations in one call', () => {
    const registry = new FailpointRegistry()
    const sites = [siteNamed('a'), { ...siteNamed('a'), description: 'Another' }]
    expect(() => registry.declare(sites)).toThrow(expect.objectContaining({ code: 'FAILPOINT_DECLARATION' }))
    expect(ownSites(registry)).toStrictEqual([])
  })

  test('rejects a malformed name', () => {
    const registry = new FailpointRegistry()
    expect(() => registry.declare([siteNamed('a=b')])).toThrow(
      expect.objectContaining({ code: 'FAILPOINT_DECLARATION' }),
    )
  })
})

describe('hit()', () => {
  test('returns undefined without checking the site if nothing is armed', () => {
    const registry = createRegistry('a')
    expect(registry.hit('a')).toBeUndefined()
    expect(registry.hit('never.declared')).toBeUndefined()
  })

  test('asserts that the site is declared while another is armed', () => {
    const registry = createRegistry('a')
    registry.arm('a', 'off')
    const error = errorOf(() => registry.hit('never.declared'))
    expect(error).toBeInstanceOf(AssertionError)
    expect(String(error)).toContain('never.declared')
  })

  test('asserts that the site is declared while hits are counted', () => {
    const registry = createRegistry('a')
    registry.countHits(true)
    expect(() => registry.hit('never.declared')).toThrow(AssertionError)
  })

  test('ignores actions armed at other sites', () => {
    const registry = createRegistry('a', 'b')
    registry.arm('b', 'throw')
    expect(registry.hit('a')).toBeUndefined()
  })

  test('off does nothing', () => {
    const registry = createRegistry('a')
    registry.arm('a', 'off')
    expect(registry.hit('a')).toBeUndefined()
  })

  test.each([
    ['return', undefined],
    ['return()', ''],
    ['return(5)', '5'],
  ])('%s returns its argument', (actions, value) => {
    const registry = createRegistry('a')
    registry.arm('a', actions)
    expect(registry.hit('a')).toStrictEqual({ value })
  })

  test.each([
    ['throw', 'Failpoint "a.b" threw'],
    ['throw(no space left)', 'Failpoint "a.b" threw: no space left'],
  ])('%s throws an error that names the site', (actions, message) => {
    const registry = createRegistry('a.b')
    registry.arm('a.b', actions)
    const error = errorOf(() => registry.hit('a.b'))
    expect(error).toBeInstanceOf(FailpointError)
    expect(error).not.toBeInstanceOf(FailpointUsageError)
    expect(error).toMatchObject({ code: 'FAILPOINT_THROWN', site: 'a.b', message, name: 'FailpointError' })
  })

  test('sleep(ms) blocks the thread for the given time', () => {
    const wait = vi.spyOn(Atomics, 'wait').mockReturnValue('timed-out')
    onTestFinished(() => wait.mockRestore())
    const registry = createRegistry('a')
    registry.arm('a', 'sleep(250)')
    expect(registry.hit('a')).toBeUndefined()
    expect(wait.mock.calls.map((call) => call[3])).toStrictEqual([250])
  })
})

describe('a chain', () => {
  test.each([
    ['2*off->throw', '--!!!!'],
    ['1*return(a)->2*return(b)->return(c)', 'abbccc'],
    ['1*return(a)->1*throw', 'a!----'],
    ['3*return(a)', 'aaa---'],
    ['return(a)->throw', 'aaaaaa'],
    ['off->throw', '------'],
    ['0%return(a)->return(b)', 'bbbbbb'],
    ['100%return(a)->return(b)', 'aaaaaa'],
    ['0%1*return(a)->1*return(b)->return(c)', 'bccccc'],
  ])('%s produces %s', (actions, expected) => {
    const registry = createRegistry('a')
    registry.arm('a', actions)
    expect(outcomes(registry, 'a', expected.length)).toBe(expected)
  })

  test('decrements a count only when its term fires', () => {
    const registry = createRegistry('a')
    registry.arm('a', '50%3*return(a)->return(b)')
    const output = outcomes(registry, 'a', 100)
    expect(output.match(/a/g)).toHaveLength(3)
    expect(output.slice(0, output.lastIndexOf('a'))).toContain('b')
  })

  test('draws no random number for an exhausted term', () => {
    const plain = createRegistry('a')
    plain.arm('a', '50%return(a)->return(b)')
    const preceded = createRegistry('a')
    preceded.arm('a', '100%1*off->50%return(a)->return(b)')
    // The first term consumes the first random number. After that, both chains draw one per hit.
    expect(outcomes(preceded, 'a', 50)).toBe(`-${outcomes(plain, 'a', 50).slice(1)}`)
  })

  test('stays armed and counts hits after it is exhausted', () => {
    const registry = createRegistry('a')
    const armed = registry.arm('a', '1*return(a)')
    expect(outcomes(registry, 'a', 3)).toBe('a--')
    expect([armed.hits, registry.armedCount]).toStrictEqual([3, 1])
  })
})

describe('arm()', () => {
  test('rejects an unknown site and suggests the nearest name', () => {
    const registry = createRegistry()
    const error = errorOf(() => registry.arm('log.comit.before', 'off'))
    expect(error).toHaveProperty('code', 'FAILPOINT_UNKNOWN_SITE')
    expect(String(error)).toContain('did you mean "log.commit.before"?')
    expect(registry.armedCount).toBe(0)
  })

  test('makes no suggestion if no name is similar', () => {
    expect(() => createRegistry().arm('x', 'off')).toThrow('declare it first')
  })

  test('keeps the previous actions on a syntax error', () => {
    const registry = createRegistry('a')
    registry.arm('a', 'return(x)')
    expect(() => registry.arm('a', 'retur')).toThrow(expect.objectContaining({ code: 'FAILPOINT_SYNTAX' }))
    expect(outcomes(registry, 'a', 2)).toBe('xx')
  })

  test('replaces the actions and resets their counts when rearming', () => {
    const registry = createRegistry('a')
    registry.arm('a', '2*return(a)->return(b)')
    expect(outcomes(registry, 'a', 3)).toBe('aab')
    registry.arm('a', '2*return(a)->return(b)')
    expect(outcomes(registry, 'a', 3)).toBe('aab')
    expect(registry.armedCount).toBe(1)
  })

  test('reports the initial counts in the site status', () => {
    const registry = createRegistry('a', 'b', 'c')
    registry.arm('a', ' 2 * return ( x ) -> off ')
    registry.arm('b', () => undefined)
    registry.hit('a')
    expect(ownSites(registry).map(({ armed }) => armed)).toStrictEqual([
      '2*return( x )->off',
      'callback',
      undefined,
    ])
  })

  test('disarms the site when the handle is disposed', () => {
    const registry = createRegistry('a')
    {
      using armed = registry.arm('a', 'return(x)')
      expect([armed.site, registry.armedCount, outcomes(registry, 'a', 1)]).toStrictEqual(['a', 1, 'x'])
    }
    expect([registry.armedCount, outcomes(registry, 'a', 1)]).toStrictEqual([0, '-'])
  })

  test('ignores disarm() on a superseded handle', () => {
    const registry = createRegistry('a')
    const older = registry.arm('a', 'return(x)')
    const newer = registry.arm('a', 'return(y)')
    older.disarm()
    older[Symbol.dispose]()
    expect([registry.armedCount, outcomes(registry, 'a', 1)]).toStrictEqual([1, 'y'])
    newer.disarm()
    newer.disarm()
    expect(registry.armedCount).toBe(0)
  })

  test('stops counting hits on a superseded or disarmed handle', () => {
    const registry = createRegistry('a')
    const older = registry.arm('a', 'off')
    outcomes(registry, 'a', 2)
    const newer = registry.arm('a', 'off')
    outcomes(registry, 'a', 3)
    newer.disarm()
    outcomes(registry, 'a', 4)
    expect([older.hits, newer.hits, hitsOf(registry, 'a')]).toStrictEqual([2, 3, 5])
  })
})

describe('a callback', () => {
  test('receives the site name and determines the result of hit()', () => {
    const registry = createRegistry('a')
    const callback = vi.fn<FailpointCallback>(() => ({ value: 'x' }))
    registry.arm('a', callback)
    expect(registry.hit('a')).toStrictEqual({ value: 'x' })
    expect(callback.mock.calls).toStrictEqual([['a']])
  })

  test('may return nothing', () => {
    const registry = createRegistry('a')
    registry.arm('a', () => {})
    expect(registry.hit('a')).toBeUndefined()
  })

  test.each([1, false, 'EIO', null, {}, new Set(), { value: 1 }, ['EIO'].values().next()])(
    'injects nothing by returning %j',
    (result) => {
      const registry = createRegistry('a')
      registry.arm('a', () => result as never)
      expect([registry.hit('a'), registry.hitAsync('a')]).toStrictEqual([undefined, undefined])
    },
  )

  test('is refused by arm() if it is async', () => {
    const registry = createRegistry('a')
    // @ts-expect-error The type refuses it too.
    const error = errorOf(() => registry.arm('a', async () => ({ value: 'EIO' })))
    expect(error).toHaveProperty('code', 'FAILPOINT_ASYNC_CALLBACK')
    expect(registry.armedCount).toBe(0)
  })

  test('may throw', () => {
    const registry = createRegistry('a')
    const fault = new Error('mine')
    const armed = registry.arm('a', () => {
      throw fault
    })
    expect(errorOf(() => registry.hit('a'))).toBe(fault)
    expect(armed.hits).toBe(1)
  })

  test('may disarm, arm and hit its own site', () => {
    const registry = createRegistry('a')
    const armed = registry.arm('a', () => {
      armed.disarm()
      registry.arm('a', 'return(next)')
      return registry.hit('a')
    })
    expect(outcomes(registry, 'a', 2)).toBe('nextnext')
    expect([armed.hits, registry.armedCount]).toStrictEqual([1, 1])
  })
})

describe('configure()', () => {
  test('arms only the named sites', () => {
    const registry = createRegistry('a', 'b', 'c')
    registry.arm('c', 'return(z)')
    registry.configure('a=return(x); b=1*return(y)')
    expect(['a', 'b', 'c'].map((site) => outcomes(registry, site, 2))).toStrictEqual(['xx', 'y-', 'zz'])
  })

  test('arms nothing if any setting is malformed', () => {
    const registry = createRegistry('a')
    expect(() => registry.configure('a=return(x);later=off;b=crsh')).toThrow(
      expect.objectContaining({ code: 'FAILPOINT_SYNTAX' }),
    )
    expect([registry.armedCount, registry.pending()]).toStrictEqual([0, []])
  })

  test('keeps a setting pending until its site is declared', () => {
    const registry = createRegistry('a')
    registry.configure('c=off;b=1*return(x)->return(y)')
    expect([registry.armedCount, registry.pending()]).toStrictEqual([0, ['b', 'c']])
    registry.declare([siteNamed('b')])
    expect([registry.armedCount, registry.pending()]).toStrictEqual([1, ['c']])
    expect(outcomes(registry, 'b', 3)).toBe('xyy')
  })

  test('uses the latest setting for a pending site', () => {
    const registry = new FailpointRegistry()
    registry.configure('a=return(x)')
    registry.configure('a=return(y)')
    registry.declare([siteNamed('a')])
    expect(outcomes(registry, 'a', 1)).toBe('y')
  })

  test('does not rearm a site when it is redeclared', () => {
    const registry = new FailpointRegistry()
    registry.configure('a=return(x)')
    registry.declare([siteNamed('a')])
    registry.disarm('a')
    registry.declare([siteNamed('a')])
    expect(registry.armedCount).toBe(0)
  })
})

describe('nearestDeclared()', () => {
  test('suggests a correction for a misspelled pending site', () => {
    const registry = createRegistry()
    registry.configure('log.commit.befor=off')
    expect(registry.pending().map((site) => registry.nearestDeclared(site))).toStrictEqual([
      'log.commit.before',
    ])
  })
})

describe('disarm()', () => {
  test('disarms one site and is idempotent', () => {
    const registry = createRegistry('a', 'b')
    registry.configure('a=return(x);b=return(y)')
    registry.disarm('a')
    registry.disarm('a')
    expect([outcomes(registry, 'a', 1), outcomes(registry, 'b', 1), registry.armedCount]).toStrictEqual([
      '-',
      'y',
      1,
    ])
  })

  test('discards a pending setting', () => {
    const registry = new FailpointRegistry()
    registry.configure('a=return(x)')
    registry.disarm('a')
    registry.declare([siteNamed('a')])
    expect([registry.pending(), registry.armedCount]).toStrictEqual([[], 0])
  })

  test('rejects a site that is neither declared nor pending', () => {
    const registry = createRegistry('abc.d')
    expect(() => registry.disarm('abd.d')).toThrow('"abd.d" is declared: did you mean "abc.d"?')
  })
})

describe('disarmAll()', () => {
  test('leaves nothing armed and nothing pending', () => {
    const registry = createRegistry('a', 'b')
    registry.configure('a=return(x);b=return(y);later=off')
    registry.disarmAll()
    registry.declare([siteNamed('later')])
    expect([registry.armedCount, registry.pending()]).toStrictEqual([0, []])
    expect([outcomes(registry, 'a', 1), outcomes(registry, 'b', 1)]).toStrictEqual(['-', '-'])
  })

  test('puts the registry back on the fast path', () => {
    const registry = createRegistry('a')
    registry.arm('a', 'off')
    registry.disarmAll()
    registry.disarmAll()
    // Only the fast path accepts an undeclared site.
    expect(registry.hit('never.declared')).toBeUndefined()
  })
})

describe('countHits()', () => {
  test('hits of disarmed sites are not counted by default', () => {
    const registry = createRegistry('a', 'b')
    outcomes(registry, 'a', 3)
    registry.arm('b', 'off')
    outcomes(registry, 'a', 3)
    expect(hitsOf(registry, 'a')).toBe(0)
  })

  test('counts hits of disarmed sites while enabled', () => {
    const registry = createRegistry('a')
    registry.countHits(true)
    registry.countHits(true)
    expect(outcomes(registry, 'a', 3)).toBe('---')
    registry.countHits(false)
    outcomes(registry, 'a', 4)
    expect([hitsOf(registry, 'a'), registry.armedCount]).toStrictEqual([3, 0])
  })

  test('does not count hits of an armed site twice', () => {
    const registry = createRegistry('a')
    registry.countHits(true)
    const armed = registry.arm('a', 'off')
    outcomes(registry, 'a', 2)
    expect([armed.hits, hitsOf(registry, 'a'), registry.armedCount]).toStrictEqual([2, 2, 1])
  })

  test('restores the fast path even if disabled twice', () => {
    const registry = createRegistry('a')
    registry.countHits(true)
    registry.countHits(false)
    registry.countHits(false)
    expect([registry.armedCount, registry.hit('never.declared')]).toStrictEqual([0, undefined])
  })

  test('keeps sites armed when disabled', () => {
    const registry = createRegistry('a')
    registry.countHits(true)
    registry.arm('a', 'return(x)')
    registry.countHits(false)
    expect(outcomes(registry, 'a', 1)).toBe('x')
  })
})

describe('seed', () => {
  test.each([-1, 1.5, 2 ** 32, Number.NaN])('rejects %d', (seed) => {
    expect(() => new FailpointRegistry({ seed })).toThrow(RangeError)
  })

  test.each([0, 2 ** 32 - 1])('accepts %d', (seed) => {
    expect(new FailpointRegistry({ seed }).seed).toBe(seed)
  })

  test('defaults to a stable unsigned 32-bit integer', () => {
    const registry = new FailpointRegistry()
    const { seed } = registry
    expect(Number.isInteger(seed) && seed >= 0 && seed < 2 ** 32).toBe(true)
    expect(registry.seed).toBe(seed)
  })
})
