/** Only the full tier plants every bug. This shows sooner that a bug still reaches the sources. */
import { expect, test } from 'vitest'
import { runTests } from '../../support/test-model-bugs.ts'

test('a bug is planted although an earlier run has loaded the same sources', async () => {
  const filters = ['test/base/codec/frame.property.ts']
  expect(await runTests(filters)).toMatch(/Test Files +1 passed/)
  expect(await runTests(filters, 'no such bug')).toContain('Unknown bug "no such bug"')
})
