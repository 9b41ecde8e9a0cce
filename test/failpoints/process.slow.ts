/** Tests that need a child process. The children import from `dist`, so run `npm run build` first. */

import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import type { FailpointEnvironment } from '../../failpoints/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** Runs a child script to completion with only the given environment variables. */
function run(
  child: string,
  argument: string,
  environment: FailpointEnvironment = {},
): SpawnSyncReturns<string> {
  const path = fileURLToPath(new URL(`./children/${child}.mjs`, import.meta.url))
  return spawnSync(process.execPath, [path, argument], { env: { ...environment }, encoding: 'utf8' })
}

describe('crash', () => {
  test('kills the process immediately', () => {
    const child = run('hit', '5', { FAILPOINTS: 'child.site=2*off->crash' })
    expect([child.signal, child.status]).toStrictEqual(['SIGKILL', null])
    expect(child.stdout).toBe('hit 1\nhit 2\n')
  })
})

describe('exit(code)', () => {
  test.each([0, 1, 255])('exits with code %i after running exit handlers', (code) => {
    const child = run('hit', '5', { FAILPOINTS: `child.site=1*off->exit(${code})` })
    expect([child.signal, child.status]).toStrictEqual([null, code])
    expect(child.stdout).toBe('hit 1\nexit handlers ran\n')
  })
})

describe('print', () => {
  test('writes the site and the message to standard error', () => {
    const child = run('hit', '3', { FAILPOINTS: 'child.site=1*print->1*print(a line; (and more))' })
    expect(child.stderr).toContain('\nfailpoint child.site\nfailpoint child.site: a line; (and more)\n')
    expect(child.status).toBe(0)
  })

  test('writes a complete line that exceeds the pipe buffer', () => {
    const child = run('print-long', '1000000')
    expect([child.status, child.stderr.length]).toStrictEqual([
      0,
      'failpoint child.site: '.length + 1_000_001,
    ])
  })

  test('ignores a closed standard error', () => {
    const child = run('print-closed', '1')
    expect([child.status, child.stdout]).toStrictEqual([0, 'hit 1\n'])
  })

  test('writes its line before a subsequent crash', () => {
    const child = run('hit', '2', { FAILPOINTS: 'child.site=1*print(last words)->crash' })
    expect(child.signal).toBe('SIGKILL')
    expect(child.stderr).toContain('\nfailpoint child.site: last words\n')
  })
})

describe('throw', () => {
  test('terminates the process and names the site if uncaught', () => {
    const child = run('hit', '1', { FAILPOINTS: 'child.site=throw(no space left)' })
    expect(child.status).toBe(1)
    expect(child.stderr).toContain('Failpoint "child.site" threw: no space left')
  })
})

describe('sleep(ms) and delay(ms)', () => {
  test.each(['sleep', 'delay'])('execution continues after %s', (action) => {
    const child = run('hit', '2', { FAILPOINTS: `child.site=1*${action}(1)->return(x)` })
    expect(child.stdout).toBe('hit 1\nhit 2 returned x\nexit handlers ran\n')
  })
})

test('reports the promise of a callback even if the site ignores errors', () => {
  const child = run('ignored-promise', 'log.segment.remove')
  expect(child.stdout).toBe('FAILPOINT_ASYNC_CALLBACK')
  expect(child.stderr).toContain('"log.segment.remove" returns a promise')
})

describe('the environment', () => {
  test('injects and prints nothing without FAILPOINTS', () => {
    const child = run('hit', '1')
    expect([child.status, child.stderr]).toStrictEqual([0, ''])
    expect(child.stdout).toBe('hit 1\nexit handlers ran\n')
  })

  test('prints a seed that replays the run if percentages are used', () => {
    const settings = 'child.site=50%return(x)->50%return(y);other.site=1%off'
    const first = run('hit', '64', { FAILPOINTS: settings })
    const seed = /^failpoints: replay this run with FAILPOINTS_SEED=(\d+)$/m.exec(first.stderr)?.[1]
    expect(seed).toBeDefined()
    const second = run('hit', '64', { FAILPOINTS: settings, FAILPOINTS_SEED: seed })
    expect(second.stdout).toBe(first.stdout)
    expect(second.stderr).toBe(first.stderr)
  })

  test('produces different runs for different seeds', () => {
    const [first, second] = ['1', '2'].map((seed) =>
      run('hit', '64', { FAILPOINTS: 'child.site=50%return(x)', FAILPOINTS_SEED: seed }),
    )
    expect(first?.stdout).not.toBe(second?.stdout)
  })

  test('prints no seed if no percentage is used', () => {
    expect(
      run('hit', '1', { FAILPOINTS: 'child.site=return(x)', FAILPOINTS_SEED: '7' }).stderr,
    ).not.toContain('SEED')
  })

  test.each([{ FAILPOINTS: 'child.site=crsh' }, { FAILPOINTS_SEED: 'x' }])(
    'does not fail on import if malformed: %j',
    (environment) => {
      const child = run('import-only', 'no', environment)
      expect([child.status, child.stdout, child.stderr]).toStrictEqual([0, 'imported\n', ''])
    },
  )

  test('throws on first use if malformed', () => {
    const child = run('import-only', 'use', { FAILPOINTS: 'child.site=crsh' })
    expect(child.stdout).toBe('imported\nFAILPOINT_SYNTAX 12\n')
  })

  test('shows the input and column of an uncaught syntax error', () => {
    const child = run('hit', '1', { FAILPOINTS: 'child.site=crsh' })
    expect(child.status).toBe(1)
    expect(child.stderr).toContain('FailpointUsageError')
    expect(child.stderr).toContain('did you mean "crash"?\n  child.site=crsh\n             ^\n')
  })
})

describe('a store with the default registry', () => {
  const commitThrice = (settings: string) => run('store', temporaryDirectory(), { FAILPOINTS: settings })

  test('applies FAILPOINTS and prints the armed sites at startup', () => {
    const child = commitThrice('log.commit.before=2*off->crash')
    expect([child.signal, child.stdout]).toStrictEqual(['SIGKILL', 'commit 1\ncommit 2\n'])
    expect(child.stderr).toBe('failpoints: armed log.commit.before=2*off->crash\n')
  })

  test.each([
    ['log.comit.before=crash', 'FAILPOINT_UNKNOWN_SITE'],
    ['log.commit.before=pause', 'FAILPOINT_CANNOT_HOLD'],
    ['log.commit.before=crsh', 'FAILPOINT_SYNTAX'],
  ])('throws from every open with %s, and does not exit', (settings, code) => {
    const child = run('open-twice', temporaryDirectory(), { FAILPOINTS: settings })
    expect([child.status, child.stdout, child.stderr]).toStrictEqual([0, `${code}\n`.repeat(4), ''])
  })

  test("arms a program's own site that is first used after the store opens", () => {
    const child = commitThrice('raft.vote.reply=return')
    expect(child.stdout).toContain('reply lost')
    expect(child.stderr).toBe('failpoints: armed raft.vote.reply=return (not a built-in site)\n')
  })

  test.each(['state.apply.before', 'raft.append', 'paxos.append_entry'])(
    'accepts %s before a store with that site is opened',
    (site) => {
      const child = commitThrice(`${site}=throw`)
      expect([child.status, child.stderr]).toStrictEqual([0, `failpoints: armed ${site}=throw\n`])
    },
  )
})
