import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { builtInSites } from '../../failpoints/index.ts'
import { testSiteEffects } from './site-effects.ts'
import { scenarios } from './site-scenarios.ts'

test('the documentation has the current table', () => {
  const args = ['scripts/failpoint-table.ts', '--check']
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
})

testSiteEffects(builtInSites, scenarios)
