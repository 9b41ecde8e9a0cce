import { describe, expect, onTestFinished, test, vi } from 'vitest'
import {
  type FailpointCallback,
  FailpointError,
  FailpointRegistry,
  FailpointUsageError,
} from '../../failpoints/index.ts'
import { captureStderr } from '../support/capture-stderr.ts'
import { errorOf } from '../support/thrown-by.ts'

function createRegistry(): FailpointRegistry {
  return new FailpointRegistry({ seed: 1 })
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
  return registry.sites().filter(({ description }) => description === undefined)
}

function hitsOf(registry: FailpointRegistry, site: string): number {
  return ownSites(registry).find(({ name }) => name === site)?.hits ?? 0
}

describe('the name of a site', () => {
  test.each([
    'x',
    'vote.reply',
    'raft.vote.before',
    'raft.send',
    'raft.append_entries',
    'log.rotate',
    'app.log.open',
  ])('%s needs no declaration', (site) => {
    const registry = createRegistry()
    registry.arm(site, 'return(x)')
    expect(outcomes(registry, site, 1)).toBe('x')
  })

  test.each([
    ['log.comit.befroe', 'log.commit.before'],
    ['lgo.commit.before', 'log.commit.before'],
    ['log_commit_before', 'log.commit.before'],
    ['log.commit', 'log.commit.after'],
    ['log.journal.fsync', 'log.journal.flush'],
    ['raft.saveHardState', 'raft.save_hard_state'],
    ['raft.append.before', 'raft.append'],
    ['raft.ready', 'raft.read'],
  ])('%s is refused as a misspelling of %s, even after a hit', (site, meant) => {
    const registry = createRegistry()
    registry.countHits(true)
    expect(registry.hit(site)).toBeUndefined()
    for (const use of [
      () => registry.arm(site, 'off'),
      () => registry.configure(`a=off;${site}=off`),
      () => registry.disarm(site),
    ]) {
      expect(errorOf(use)).toMatchObject({
        code: 'FAILPOINT_UNKNOWN_SITE',
        message: expect.stringContaining(`did you mean "${meant}"?`),
      })
    }
    expect(registry.armedCount).toBe(0)
  })

  test('must follow the grammar', () => {
    expect(errorOf(() => createRegistry().arm('a=b', 'off'))).toHaveProperty('code', 'FAILPOINT_SYNTAX')
  })
})

describe('hit()', () => {
  test('ignores actions armed at other sites', () => {
    const registry = createRegistry()
    registry.arm('b', 'throw')
    expect(registry.hit('a')).toBeUndefined()
  })

  test('off does nothing', () => {
    const registry = createRegistry()
    registry.arm('a', 'off')
    expect(registry.hit('a')).toBeUndefined()
  })

  test.each([
    ['return', undefined],
    ['return()', ''],
    ['return(5)', '5'],
  ])('%s returns its argument', (actions, value) => {
    const registry = createRegistry()
    registry.arm('a', actions)
    expect(registry.hit('a')).toStrictEqual({ value })
  })

  test.each([
    ['throw', 'Failpoint "a.b" threw'],
    ['throw(no space left)', 'Failpoint "a.b" threw: no space left'],
  ])('%s throws an error that names the site', (actions, message) => {
    const registry = createRegistry()
    registry.arm('a.b', actions)
    const error = errorOf(() => registry.hit('a.b'))
    expect(error).toBeInstanceOf(FailpointError)
    expect(error).not.toBeInstanceOf(FailpointUsageError)
    expect(error).toMatchObject({ code: 'FAILPOINT_THROWN', site: 'a.b', message, name: 'FailpointError' })
  })

  test('sleep(ms) blocks the thread for the given time', () => {
    const wait = vi.spyOn(Atomics, 'wait').mockReturnValue('timed-out')
    onTestFinished(() => wait.mockRestore())
    const registry = createRegistry()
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
    const registry = createRegistry()
    registry.arm('a', actions)
    expect(outcomes(registry, 'a', expected.length)).toBe(expected)
  })

  test('decrements a count only when its term fires', () => {
    const registry = createRegistry()
    registry.arm('a', '50%3*return(a)->return(b)')
    const output = outcomes(registry, 'a', 100)
    expect(output.match(/a/g)).toHaveLength(3)
    expect(output.slice(0, output.lastIndexOf('a'))).toContain('b')
  })

  test('draws no random number for an exhausted term', () => {
    const plain = createRegistry()
    plain.arm('a', '50%return(a)->return(b)')
    const preceded = createRegistry()
    preceded.arm('a', '100%1*off->50%return(a)->return(b)')
    // The first term consumes the first random number. After that, both chains draw one per hit.
    expect(outcomes(preceded, 'a', 50)).toBe(`-${outcomes(plain, 'a', 50).slice(1)}`)
  })

  test('stays armed and counts hits after it is exhausted', () => {
    const registry = createRegistry()
    const armed = registry.arm('a', '1*return(a)')
    expect(outcomes(registry, 'a', 3)).toBe('a--')
    expect([armed.hits, registry.armedCount]).toStrictEqual([3, 1])
  })
})

describe('arm()', () => {
  test('keeps the previous actions on a syntax error', () => {
    const registry = createRegistry()
    registry.arm('a', 'return(x)')
    expect(() => registry.arm('a', 'retur')).toThrow(expect.objectContaining({ code: 'FAILPOINT_SYNTAX' }))
    expect(outcomes(registry, 'a', 2)).toBe('xx')
  })

  test('replaces the actions and resets their counts when rearming', () => {
    const registry = createRegistry()
    registry.arm('a', '2*return(a)->return(b)')
    expect(outcomes(registry, 'a', 3)).toBe('aab')
    registry.arm('a', '2*return(a)->return(b)')
    expect(outcomes(registry, 'a', 3)).toBe('aab')
    expect(registry.armedCount).toBe(1)
  })

  test('reports the initial counts in the site status', () => {
    const registry = createRegistry()
    registry.arm('a', ' 2 * return ( x ) -> off ')
    registry.arm('b', () => undefined)
    registry.hit('a')
    expect(ownSites(registry).map(({ armed }) => armed)).toStrictEqual(['2*return( x )->off', 'callback'])
  })

  test('disarms the site when the handle is disposed', () => {
    const registry = createRegistry()
    {
      using armed = registry.arm('a', 'return(x)')
      expect([armed.site, registry.armedCount, outcomes(registry, 'a', 1)]).toStrictEqual(['a', 1, 'x'])
    }
    expect([registry.armedCount, outcomes(registry, 'a', 1)]).toStrictEqual([0, '-'])
  })

  test('ignores disarm() on a superseded handle', () => {
    const registry = createRegistry()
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
    const registry = createRegistry()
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
    const registry = createRegistry()
    const callback = vi.fn<FailpointCallback>(() => ({ value: 'x' }))
    registry.arm('a', callback)
    expect(registry.hit('a')).toStrictEqual({ value: 'x' })
    expect(callback.mock.calls).toStrictEqual([['a']])
  })

  test('is refused if it is not a function', () => {
    expect(() => createRegistry().arm('a', undefined as never)).toThrow('Invalid failpoint syntax')
  })

  test('may return nothing', () => {
    const registry = createRegistry()
    registry.arm('a', () => {})
    expect(registry.hit('a')).toBeUndefined()
  })

  test.each([1, false, 'text', null, {}, new Set(), ['EIO'].values().next()])(
    'injects nothing by returning %j',
    (result) => {
      const registry = createRegistry()
      registry.arm('a', () => result as never)
      expect([registry.hit('a'), registry.hitAsync('a')]).toStrictEqual([undefined, undefined])
    },
  )

  test.each(['EIO', { code: 'EIO' }, { kind: 'error', code: 'EIO' }, new Error(), { value: 5 }])(
    'is refused if it returns the mistyped fault %j',
    (result) => {
      const registry = createRegistry()
      const stderr = captureStderr()
      registry.arm('a', () => result as never)
      expect(errorOf(() => registry.hit('a'))).toHaveProperty('code', 'FAILPOINT_INVALID_RETURN')
      expect(stderr()).toContain('injects nothing')
    },
  )

  test('is refused by arm() if it is async', () => {
    const registry = createRegistry()
    const error = errorOf(() => registry.arm('a', async () => ({ value: 'EIO' })))
    expect(error).toHaveProperty('code', 'FAILPOINT_ASYNC_CALLBACK')
    expect(registry.armedCount).toBe(0)
  })

  test('may throw', () => {
    const registry = createRegistry()
    const fault = new Error('mine')
    const armed = registry.arm('a', () => {
      throw fault
    })
    expect(errorOf(() => registry.hit('a'))).toBe(fault)
    expect(armed.hits).toBe(1)
  })

  test('may disarm, arm and hit its own site', () => {
    const registry = createRegistry()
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
    const registry = createRegistry()
    registry.arm('c', 'return(z)')
    registry.configure('a=return(x); b=1*return(y)')
    expect(['a', 'b', 'c'].map((site) => outcomes(registry, site, 2))).toStrictEqual(['xx', 'y-', 'zz'])
  })

  test('arms nothing if any setting is malformed', () => {
    const registry = createRegistry()
    expect(() => registry.configure('a=return(x);later=off;b=crsh')).toThrow(
      expect.objectContaining({ code: 'FAILPOINT_SYNTAX' }),
    )
    expect(registry.armedCount).toBe(0)
  })
})

describe('disarm()', () => {
  test('disarms one site and is idempotent', () => {
    const registry = createRegistry()
    registry.configure('a=return(x);b=return(y)')
    registry.disarm('a')
    registry.disarm('a')
    expect([outcomes(registry, 'a', 1), outcomes(registry, 'b', 1), registry.armedCount]).toStrictEqual([
      '-',
      'y',
      1,
    ])
  })
})

describe('disarmAll()', () => {
  test('leaves nothing armed', () => {
    const registry = createRegistry()
    registry.configure('a=return(x);b=return(y)')
    registry.disarmAll()
    expect(registry.armedCount).toBe(0)
    expect([outcomes(registry, 'a', 1), outcomes(registry, 'b', 1)]).toStrictEqual(['-', '-'])
  })
})

describe('countHits()', () => {
  test('hits of disarmed sites are not counted by default', () => {
    const registry = createRegistry()
    outcomes(registry, 'a', 3)
    registry.arm('b', 'off')
    outcomes(registry, 'a', 3)
    expect(hitsOf(registry, 'a')).toBe(0)
  })

  test('counts hits of disarmed sites while enabled', () => {
    const registry = createRegistry()
    registry.countHits(true)
    registry.countHits(true)
    expect(outcomes(registry, 'a', 3)).toBe('---')
    registry.countHits(false)
    outcomes(registry, 'a', 4)
    expect([hitsOf(registry, 'a'), registry.armedCount]).toStrictEqual([3, 0])
  })

  test('does not count hits of an armed site twice', () => {
    const registry = createRegistry()
    registry.countHits(true)
    const armed = registry.arm('a', 'off')
    outcomes(registry, 'a', 2)
    expect([armed.hits, hitsOf(registry, 'a'), registry.armedCount]).toStrictEqual([2, 2, 1])
  })

  test('keeps sites armed when disabled', () => {
    const registry = createRegistry()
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

test.each([0, 1, 2])('%i*off->return fires after that many hits', (skipped) => {
  const registry = new FailpointRegistry()
  registry.arm('app.site', `${skipped}*off->return`)
  expect([0, 1, 2].findIndex(() => registry.hit('app.site') !== undefined)).toBe(skipped)
})

test.each(['"EIO"', "'EIO'", 'eio', ' EIO', '5', '', 'toString'])(
  'only a site of your own accepts return(%s), which names no system error',
  (value) => {
    const [registry, site] = [createRegistry(), 'log.commit.before']
    const refusal = { code: 'FAILPOINT_INVALID_RETURN', message: expect.stringContaining('return(EIO)') }
    expect(errorOf(() => registry.arm(site, `1*off->return(${value})`))).toMatchObject(refusal)
    expect(errorOf(() => registry.configure(`a=off;${site}=return(${value})`))).toMatchObject(refusal)
    expect(registry.armedCount).toBe(0)
    const stderr = captureStderr()
    registry.arm(site, () => ({ value }))
    expect(errorOf(() => registry.hit(site))).toMatchObject(refusal)
    expect(errorOf(() => registry.hitAsync(site))).toMatchObject(refusal)
    expect(stderr()).toContain(`cannot inject return(${value})`)
    registry.arm('a', `return(${value})`)
    expect(registry.hit('a')).toStrictEqual({ value })
  },
)
