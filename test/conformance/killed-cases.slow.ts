/** What the named cases say about crashes holds when processes are killed, for real. */
import { describe, expect, test } from 'vitest'

const built = (file: string): string => new URL(`../../conformance/dist/${file}`, import.meta.url).href
const { cases } = (await import(
  built('cases/index.js')
)) as typeof import('../../conformance/src/cases/index.ts')
const { killed } = (await import(
  built('faults/kill.js')
)) as typeof import('../../conformance/src/faults/kill.ts')

describe.each(['log', 'file-state-machine', 'lmdb-state-machine'])('%s', (store) => {
  const isStateMachine = store.endsWith('state-machine')
  const its = cases.filter(({ kind, hasCrash }) => hasCrash && (kind === 'state-machine') === isStateMachine)

  test.each(its)('$id', async (one) => {
    expect((await one.try(built(`stores/${store}.js`), killed)).finding).toBeUndefined()
  })
})
