/** What only a failing disk, a damaged file or a second crash shows is found by the ending that is for it. */
import { expect, test } from 'vitest'
import { endings } from '../../conformance/dist/faults/index.js'
import { find } from './find.ts'

const kinds = { 'planted-file': 'key-value', 'planted-log': 'log' } as const

async function findIn(storage: keyof typeof kinds, bug: string, ending: string, seconds: number) {
  const url = new URL(`${storage}.mjs?bug=${bug}`, import.meta.url).href
  const { failing, whyNot } = await find(ending, kinds[storage], url, seconds)
  return { finding: failing?.finding, whyNot }
}

test.each([
  ['planted-file', 'retry-sync', 'failing-calls'],
  ['planted-file', 'ignore-short-writes', 'failing-calls'],
  ['planted-file', 'no-checksum', 'damaged-files'],
  ['planted-file', 'recover-in-place', 'power-loss'],
  ['planted-file', 'show-unsynced', 'power-loss'],
  ['planted-log', 'hole', 'failing-calls'],
] as const)('%s with the bug %s is found by %s', async (storage, bug, ending) => {
  expect(await findIn(storage, bug, ending, 60)).toMatchObject({
    finding: expect.anything(),
    whyNot: undefined,
  })
})

test.each(endings.map(({ name }) => name))('storage without a bug survives %s', async (ending) => {
  for (const storage of ['planted-file', 'planted-log'] as const)
    expect((await findIn(storage, 'none', ending, 1)).finding).toBeUndefined()
})
