import { expect, test } from 'vitest'
import { cases } from './cases/index.ts'
import { testCases } from './test-cases.ts'

testCases(['log', 'file-state-machine'])

test('case IDs are unique', () => {
  const ids = cases.map(({ id }) => id)
  expect(ids).toEqual([...new Set(ids)])
})
