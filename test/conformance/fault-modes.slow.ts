/** Checks that the fault modes detect bugs that need an I/O error, corruption or a second crash to appear. */
import { expect, test } from 'vitest'
import { faultModes } from '../../conformance/dist/faults/index.js'
import { find } from './find.ts'

const kinds = { 'planted-file': 'key-value', 'planted-log': 'log' } as const

async function findIn(storage: keyof typeof kinds, bug: string, mode: string, seconds: number) {
  const url = new URL(`${storage}.mjs?bug=${bug}`, import.meta.url).href
  const { failing, skipReason } = await find(mode, kinds[storage], url, seconds)
  return { violation: failing?.violation, skipReason }
}

test.each([
  ['planted-file', 'retry-sync', 'io-errors'],
  ['planted-file', 'ignore-short-writes', 'io-errors'],
  ['planted-file', 'no-checksum', 'corruption'],
  ['planted-file', 'recover-in-place', 'power-loss'],
  ['planted-file', 'expose-unsynced', 'power-loss'],
  ['planted-log', 'hole', 'io-errors'],
] as const)('detects the %s bug %s in mode %s', async (storage, bug, mode) => {
  expect(await findIn(storage, bug, mode, 60)).toMatchObject({
    violation: expect.anything(),
    skipReason: undefined,
  })
})

test.each(faultModes.map(({ name }) => name))('passes correct stores in mode %s', async (mode) => {
  for (const storage of ['planted-file', 'planted-log'] as const)
    expect((await findIn(storage, 'none', mode, 1)).violation).toBeUndefined()
})
