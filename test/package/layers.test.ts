/** Checks every import against the tables of layers, which are in the pages that explain them. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { posix } from 'node:path'
import typescript from 'typescript'
import { expect, test } from 'vitest'

const layers = ['ARCHITECTURE.md', 'cluster/src/README.md', 'conformance/README.md'].flatMap((page) => {
  const [, table = ''] = /^\| Layer \|.*?\n(.*?)\n\n/ms.exec(readFileSync(page, 'utf8')) ?? []
  return table.split('\n').flatMap((line, row) => {
    const paths = line.split('|')[1]?.match(/(?<=`)[\w./-]+(?=`)/g) ?? []
    return paths.map((path) => ({ path, page, row }))
  })
})

const isIn = (path: string, folder: string): boolean => `${path}/`.startsWith(`${folder}/`)

/** Returns the innermost layer that holds `file`. */
const layerOf = (file: string) =>
  layers.filter(({ path }) => isIn(file, path)).sort((a, b) => b.path.length - a.path.length)[0]

const backendOf = (file: string) => /^src\/storage\/log\/(single|shared|lmdb|commits)\//.exec(file)?.[1]

/** Returns the rule that the import breaks, if any. */
function brokenRule(file: string, specifier: string): string | undefined {
  const isPath = specifier.startsWith('.')
  const target = isPath ? posix.join(posix.dirname(file), specifier) : specifier
  const maySeeCluster = /^(cluster\/|test\/package\/)/.test(file)
  if (!maySeeCluster && /^(holdfast-)?cluster(\/|$)/.test(target))
    return 'only the cluster may use the cluster'
  if (/^(src|failpoints|cluster\/src)\//.test(file) && isIn(target, 'holdfast/conformance'))
    return 'the library must not load the crash tests'
  if (!isPath || !/^(src|failpoints|(cluster|conformance)\/src)\//.test(file)) return undefined

  const [from, to] = [layerOf(file), layerOf(target)]
  if (from === undefined) return 'its folder is in no table of layers'
  if (to?.page !== from.page) return `the target is in no layer of ${from.page}`
  if (backendOf(file) && ![undefined, 'commits', backendOf(file)].includes(backendOf(target)))
    return 'the backends of the log are independent'
  if (from === to) return undefined
  if (to.row <= from.row) return `${to.path} is not below ${from.path} in ${from.page}`
  // The crash tests import files by name, so that a child process loads only what it needs.
  if (from.path === 'src/api' || from.page === 'conformance/README.md') return undefined
  if (/^cluster\/src\/(api|cli)$/.test(from.path) && !/\/(index\.ts$|cli\/)/.test(target))
    return 'use cluster/src/index.ts'
  // A nested layer that lies below its parent is a part of that parent.
  const owner = layers.find(({ path, row }) => isIn(to.path, path) && row < to.row && !isIn(file, path))
  if (owner === undefined && target === `${to.path}/index.ts`) return undefined
  const entered = layers.find(
    ({ path }) => isIn(target, path) && !isIn(file, path) && existsSync(`${path}/index.ts`),
  )
  return entered && `use ${entered.path}/index.ts`
}

function sourcesIn(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (!entry.isDirectory()) return /\.m?[jt]s$/.test(path) ? [path] : []
    return ['node_modules', 'dist', 'bin'].includes(entry.name) ? [] : sourcesIn(path)
  })
}

function specifierOf(node: typescript.Node): typescript.Node | undefined {
  if (typescript.isImportDeclaration(node) || typescript.isExportDeclaration(node))
    return node.moduleSpecifier
  if (typescript.isImportTypeNode(node) && typescript.isLiteralTypeNode(node.argument))
    return node.argument.literal
  const isImportCall =
    typescript.isCallExpression(node) && node.expression.kind === typescript.SyntaxKind.ImportKeyword
  return isImportCall ? node.arguments[0] : undefined
}

/** `preProcessFile` would be faster, but it misses `export * as` and can lose its place in a regular expression. */
function importsOf(file: string, source: string): string[] {
  const specifiers: string[] = []
  function visit(node: typescript.Node): void {
    const specifier = specifierOf(node)
    if (specifier && typescript.isStringLiteralLike(specifier)) specifiers.push(specifier.text)
    typescript.forEachChild(node, visit)
  }
  visit(typescript.createSourceFile(file, source, typescript.ScriptTarget.Latest))
  return specifiers
}

function violationsIn(file: string, source: string): string[] {
  return importsOf(file, source).flatMap((specifier) => {
    const rule = brokenRule(file, specifier)
    return rule === undefined ? [] : [`${file} imports '${specifier}': ${rule}`]
  })
}

test('every import respects the layers', () => {
  const folders = ['src', 'failpoints', 'cluster/src', 'conformance', 'examples', 'scripts', 'test']
  const files = folders.flatMap(sourcesIn)
  expect(files.flatMap((file) => violationsIn(file, readFileSync(file, 'utf8')))).toEqual([])
  expect(layers.filter(({ path }) => !files.some((file) => isIn(file, path)))).toEqual([])
})

test.each([
  ['src/base/a.ts', './files/index.ts', 'src/base/files is not below src/base'],
  ['src/storage/raft/a.ts', '../paxos/index.ts', 'is not below'],
  ['src/storage/raft/a.ts', '../log/lmdb/index.ts', 'is not below'],
  ['src/storage/raft/a.ts', '../log/plan.ts', 'use src/storage/log/index.ts'],
  ['src/metrics/a.ts', '../simulation/hosts/host.ts', 'use src/simulation/index.ts'],
  ['src/storage/log/shared/a.ts', '../single/open-log.ts', 'independent'],
  ['src/storage/log/commits/a.ts', '../shared/segments.ts', 'independent'],
  ['src/cli/a.ts', '../simulation/network/index.ts', 'use src/simulation/index.ts'],
  ['cluster/src/cli/a.ts', '../member/member.ts', 'use cluster/src/index.ts'],
  ['src/new/a.ts', '../base/index.ts', 'in no table'],
  ['failpoints/a.ts', '../src/base/index.ts', 'is not below'],
  ['conformance/src/a.ts', 'holdfast-cluster/replica', 'only the cluster'],
  ['src/api/a.ts', 'holdfast/conformance', 'must not load the crash tests'],
  ['src/api/a.ts', '../../conformance/src/index.ts', 'in no layer of ARCHITECTURE.md'],
  ['test/storage/a.ts', '../../cluster/src/index.ts', 'only the cluster'],
  ['conformance/src/recording/a.ts', '../diagnosis/causes.ts', 'is not below'],
  ['conformance/src/diagnosis/a.ts', '../faults/fault-mode.ts', 'is not below'],
  ['conformance/src/core/a.ts', '../../../src/base/index.ts', 'in no layer of conformance/README.md'],
  ['cluster/src/peers/a.ts', '../member/member.ts', 'is not below'],
  ['cluster/src/base/a.ts', '../../../src/base/index.ts', 'in no layer of cluster/src/README.md'],
])('%s may not import %s', (file, specifier, rule) => {
  for (const form of [
    "import type { A } from '%'",
    "export * as a from '%'",
    "type A = import('%').A",
    "await import('%')",
  ])
    expect(violationsIn(file, form.replace('%', specifier))).toEqual([expect.stringContaining(rule)])
})
