import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { noop } from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { backends, startStore } from './adapters.ts'
import { applySteps } from './expectations.ts'

const strayNames = [
  '.DS_Store',
  'data.mdb.bak',
  'CURRENT~',
  'gen-00000001.tar',
  'checkpoint-1.old',
  'segment-x',
]

test.each(backends)('$name ignores and preserves stray files', async (backend) => {
  const directory = temporaryDirectory()
  const store = await startStore(backend, {}, directory)
  await applySteps(store, [noop])
  await store.close()
  const strays = readdirSync(directory, { withFileTypes: true })
    .flatMap((entry) => (entry.isDirectory() ? [join(directory, entry.name)] : []))
    .concat(directory)
    .flatMap((parent) => strayNames.map((name) => join(parent, name)))
  for (const path of strays) writeFileSync(path, 'stray')
  expect((await startStore(backend, {}, directory)).applied().index).toBe(1)
  expect(strays.filter((path) => !existsSync(path))).toEqual([])
})
