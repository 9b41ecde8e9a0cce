/** Runs every named case against Holdfast's own stores. */
import { describe, expect, test } from 'vitest'

// Test the compiled package, as users run it.
const built = (file: string): string => new URL(`../../conformance/dist/${file}`, import.meta.url).href
const { cases } = (await import(
  built('holdfast/cases/index.js')
)) as typeof import('../../conformance/src/holdfast/cases/index.ts')

describe.each(['memory-log', 'log', 'file-state-machine', 'lmdb-state-machine'])('%s', (store) => {
  const isStateMachine = store.endsWith('state-machine')

  test.each(cases.filter(({ kind }) => (kind === 'state-machine') === isStateMachine))(
    '$id',
    async (testCase) => {
      expect((await testCase.run(built(`holdfast/stores/${store}.js`))).violation).toBeUndefined()
    },
  )
})

test('case IDs are unique', () => {
  const ids = cases.map(({ id }) => id)
  expect(ids).toEqual([...new Set(ids)])
})
