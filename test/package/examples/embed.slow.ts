import { beforeAll, expect, test } from 'vitest'

import { example, installExample } from './embed-example.ts'
import { execute } from './install.ts'

beforeAll(installExample, 600_000)

test('a node of the example recovers from a failed write on real files', async ({ signal }) => {
  const { stdout } = await execute('npm', ['start', '--silent'], { cwd: example, signal })
  expect(stdout.trimEnd().split('\n')).toEqual([
    expect.stringMatching(/^node \d stops: .*EIO/),
    expect.stringMatching(/^node \d reopens with a log through index \d$/),
    expect.stringMatching(/^node \d has all 50 keys, after a snapshot at index \d+$/),
    expect.stringMatching(/^node \d has seen a lease expire$/),
  ])
})

test('the test of the example passes', async ({ signal }) => {
  const env = { ...process.env, NO_COLOR: '1' }
  const { stdout } = await execute('npm', ['test'], { cwd: example, env, signal })
  expect(stdout).toMatch(/Tests +1 passed/)
})
