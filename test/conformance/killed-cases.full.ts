/** Runs the named cases that contain crashes with a real SIGKILL. */
import { describe, expect, test } from 'vitest'

const built = (file: string): string => new URL(`../../conformance/dist/${file}`, import.meta.url).href
const { cases } = (await import(
  built('holdfast/cases/index.js')
)) as typeof import('../../conformance/src/holdfast/cases/index.ts')
const { killMode } = (await import(
  built('faults/kill.js')
)) as typeof import('../../conformance/src/faults/kill.ts')

describe.each(['log', 'file-state-machine', 'lmdb-state-machine'])('%s', (store) => {
  const isStateMachine = store.endsWith('state-machine')
  const crashCases = cases.filter(
    ({ kind, hasCrash }) => hasCrash && (kind === 'state-machine') === isStateMachine,
  )

  test.each(crashCases)('$id', async (testCase) => {
    expect((await testCase.run(built(`holdfast/stores/${store}.js`), killMode)).violation).toBeUndefined()
  })
})
