/** Runs the linter on one import from every folder of the sources to everything that it must not use. */
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join, posix, resolve, sep } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** The rows of ARCHITECTURE.md, highest first. */
const toolkitRows = [
  ['api'],
  ['cli'],
  ['metrics'],
  ['simulation'],
  ['state/kv'],
  ['state'],
  ['storage/raft', 'storage/paxos'],
  ['storage/log', 'storage/snapshots'],
  ['storage/journal', 'storage/lmdb'],
  ['base/disk'],
  ['base/files', 'base/codec'],
  ['base'],
]

/** The rows of cluster/src/README.md, highest first. */
const clusterRows = [
  ['api'],
  ['cli'],
  ['key-value', 'simulation'],
  ['member'],
  ['raft', 'paxos'],
  ['replication'],
  ['peers'],
  ['context'],
  ['replica', 'engines', 'tcp', 'metrics'],
  ['base'],
]

interface Import {
  readonly folder: string
  readonly specifier: string
}

/** Lists the folders in `root` that hold sources, with forward slashes. */
function foldersIn(root: string): string[] {
  const sources = readdirSync(root, { recursive: true, encoding: 'utf8' }).filter((path) =>
    path.endsWith('.ts'),
  )
  return [...new Set(sources.map((path) => posix.dirname(`${root}/${path.replaceAll(sep, '/')}`)))]
}

function importByPath(folder: string, target: string): Import {
  return { folder, specifier: `${posix.relative(folder, target).replace(/^\w/, './$&')}/index.ts` }
}

function importsFromSameOrHigherRow(root: string, rows: readonly string[][]): Import[] {
  return foldersIn(root)
    .filter((folder) => folder !== root)
    .flatMap((folder) => {
      const isOwn = (layer: string): boolean => `${folder}/`.startsWith(`${root}/${layer}/`)
      const row = rows.findIndex((layers) => layers.some(isOwn))
      expect(row, `${folder} belongs to no layer`).not.toBe(-1)
      const forbidden = rows
        .slice(0, row + 1)
        .flat()
        .filter((layer) => !isOwn(layer))
      return forbidden.map((layer) => importByPath(folder, `${root}/${layer}`))
    })
}

function acceptedByLinter(imports: readonly Import[]): Import[] {
  const cwd = temporaryDirectory()
  copyFileSync('biome.json', join(cwd, 'biome.json'))
  for (const [at, { folder, specifier }] of imports.entries()) {
    mkdirSync(join(cwd, folder), { recursive: true })
    writeFileSync(join(cwd, folder, `import-${at}.ts`), `export { name } from '${specifier}'\n`)
  }
  const args = [
    resolve('node_modules/@biomejs/biome/bin/biome'),
    'lint',
    '--reporter=github',
    '--max-diagnostics=none',
  ]
  const { stdout } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' })
  const rejected = stdout
    .split('\n')
    .filter((line) => line.startsWith('::error title=lint/style/noRestrictedImports'))
    .join()
  return imports.filter((_, at) => !rejected.includes(`import-${at}.ts`))
}

test('the linter rejects an import from the same or a higher row', () => {
  const imports = [
    ...importsFromSameOrHigherRow('src', toolkitRows),
    ...importsFromSameOrHigherRow('cluster/src', clusterRows),
  ]
  expect(acceptedByLinter(imports)).toEqual([])
})

test('the linter rejects an import of the cluster from the toolkit, by path or by name', () => {
  const imports = ['src', 'failpoints', 'conformance/src', 'test/storage']
    .flatMap(foldersIn)
    .flatMap((folder) => [
      importByPath(folder, 'cluster/src/base'),
      { folder, specifier: 'holdfast-cluster' },
      { folder, specifier: 'holdfast-cluster/replica' },
    ])
  expect(acceptedByLinter(imports)).toEqual([])
})

test('the linter rejects an import of the toolkit by path from the cluster', () => {
  expect(
    acceptedByLinter(foldersIn('cluster/src').map((folder) => importByPath(folder, 'src/base'))),
  ).toEqual([])
})
