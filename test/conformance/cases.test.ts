/** Runs every named case against Holdfast's own stores. */
import { describe, expect, test } from 'vitest'
import { cases } from './cases/index.ts'

describe.each(['memory-log', 'log', 'shared-log', 'file-state-machine', 'lmdb-state-machine'])(
  '%s',
  (store) => {
    const isStateMachine = store.endsWith('state-machine')

    test.each(cases.filter(({ kind }) => (kind === 'state-machine') === isStateMachine))(
      '$id: $rule',
      async ({ run }) => run(await import(`../../conformance/src/holdfast/stores/${store}.ts`)),
    )
  },
)

test('case IDs are unique', () => {
  const ids = cases.map(({ id }) => id)
  expect(ids).toEqual([...new Set(ids)])
})
