import { describe, test } from 'vitest'
import { cases } from './cases/index.ts'

/** Runs every named case against some of Holdfast's own stores. */
export function testCases(stores: readonly string[]): void {
  describe.each(stores)('%s', (store) => {
    const isStateMachine = store.endsWith('state-machine')

    test.each(cases.filter(({ kind }) => (kind === 'state-machine') === isStateMachine))(
      '$id: $rule',
      async ({ run }) => run(await import(`../../src/holdfast/stores/${store}.ts`)),
    )
  })
}
