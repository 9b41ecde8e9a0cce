/** Runs the linter on one import from every folder of `src` to every layer that it must not use. */
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** The rows of ARCHITECTURE.md, highest first. */
const rows = [
  ['api'],
  ['cli'],
  ['cluster'],
  ['metrics'],
  ['simulation'],
  ['network'],
  ['state/kv'],
  ['state/replica'],
  ['storage/raft', 'storage/paxos'],
  ['storage/log', 'storage/snapshots'],
  ['storage/journal', 'storage/lmdb'],
  ['base/disk'],
  ['base/files', 'base/codec'],
  ['base'],
]

function forbiddenLayers(folder: string): string[] {
  const isOwn = (layer: string): boolean => `${folder}/`.startsWith(`${layer}/`)
  const row = rows.findIndex((layers) => layers.some(isOwn))
  expect(row, `src/${folder} belongs to no layer`).not.toBe(-1)
  const layers = [...rows.slice(0, row + 1).flat(), ...(folder === 'cli/cluster' ? [] : ['cluster'])]
  return layers.filter((layer) => !isOwn(layer))
}

test('the linter rejects an import from the same or a higher row, and of the cluster', () => {
  const cwd = temporaryDirectory()
  copyFileSync('biome.json', join(cwd, 'biome.json'))
  const sources = readdirSync('src', { recursive: true, encoding: 'utf8' }).filter((path) =>
    path.endsWith('.ts'),
  )
  const files = [...new Set(sources.map(dirname))].flatMap((folder) =>
    forbiddenLayers(folder).map((layer) => {
      const file = `src/${folder}/to-${layer.replace('/', '-')}.ts`
      const path = relative(folder, layer).replace(/^\w/, './$&')
      mkdirSync(join(cwd, dirname(file)), { recursive: true })
      writeFileSync(join(cwd, file), `export { name } from '${path}/index.ts'\n`)
      return file
    }),
  )
  const args = ['lint', '--reporter=github', '--max-diagnostics=none', 'src']
  const { stdout } = spawnSync(resolve('node_modules/.bin/biome'), args, { cwd, encoding: 'utf8' })
  const rejected = stdout
    .split('\n')
    .filter((line) => line.startsWith('::error title=lint/style/noRestrictedImports'))
    .join()
  expect(files.filter((file) => !rejected.includes(file))).toEqual([])
})
