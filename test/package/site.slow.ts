/** Builds the documentation site once, and checks its pages and its search index. */

import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { inflateSync } from 'node:zlib'
import lunr from 'lunr'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { read, root } from '../support/document-examples.ts'

let site: string
/** The HTML of each page, by its path in the site. */
const pages = new Map<string, string>()
let index: lunr.Index
let rows: readonly { readonly url: string }[]

beforeAll(() => {
  site = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
  const build = spawnSync('npm', ['run', 'docs', '--', '--out', site], { cwd: root, encoding: 'utf8' })
  expect(build.status, build.stdout + build.stderr).toBe(0)
  for (const path of readdirSync(site, { recursive: true, encoding: 'utf8' }))
    if (path.endsWith('.html')) pages.set(path, readFileSync(join(site, path), 'utf8'))
  expect(pages.has('index.html')).toBe(true)

  const [, compressed = ''] = readFileSync(join(site, 'assets/search.js'), 'utf8').split('"')
  const data = JSON.parse(inflateSync(Buffer.from(compressed, 'base64')).toString())
  index = lunr.Index.load(data.index)
  rows = data.rows
}, 600_000)

afterAll(() => rmSync(site, { recursive: true }))

const matches = (text: string, pattern: RegExp): string[] => text.match(pattern) ?? []

/** Lists what `find` returns for each page, after the path of that page. */
function findInPages(find: (html: string, path: string) => string[]): string[] {
  return [...pages].flatMap(([path, html]) => find(html, path).map((found) => `${path}: ${found}`))
}

/** Returns the links that the site has to its own pages and files. */
function internalLinks(html: string): string[] {
  return matches(html, /(?<= (?:href|src)=")(?!\w+:)[^"]+/g)
}

function resolves(link: string, from: string): boolean {
  const [file, anchor] = decodeURIComponent(link).split('#')
  const path = file ? join(dirname(from), file) : from
  const html = pages.get(path)
  if (html === undefined) return statSync(join(site, path), { throwIfNoEntry: false })?.isFile() ?? false
  return !anchor || html.includes(` id="${anchor}"`)
}

/** Returns the addresses of the results. The search box adds the same wildcards, and also shows only ten. */
function search(term: string): (string | undefined)[] {
  return index
    .search(`*${term}*`)
    .slice(0, 10)
    .map(({ ref }) => rows[Number(ref)]?.url)
}

test('every page has one title', () => {
  expect([...pages].filter(([, html]) => matches(html, /<h1\b/g).length !== 1).map(([path]) => path)).toEqual(
    [],
  )
})

test('no page shows raw link syntax', () => {
  const prose = (html: string): string => html.replace(/<(pre|script)\b.*?<\/\1>|<[^>]*>/gs, '')
  expect(
    findInPages((html) => matches(prose(html), /holdfast[\w/-]*!\w+|\{@link|\]\([\w./#:-]+\)/g)),
  ).toEqual([])
})

test('every internal link and anchor resolves', () => {
  expect(findInPages((html, path) => internalLinks(html).filter((link) => !resolves(link, path)))).toEqual([])
})

test('no link leads to unrendered Markdown', () => {
  expect(findInPages((html) => internalLinks(html).filter((link) => /\.md(#|$)/.test(link)))).toEqual([])
})

test.each([
  ['HoldfastStalled', 'documents/docs_metrics.html'],
  ['no_space', 'documents/docs_errors.html'],
  ['holdfast_failures_total', 'documents/docs_appendix_metrics.html'],
  ['holdfast_member_term', 'documents/cluster_docs_metrics.html'],
  ['HOLDFAST_WRITE_FAILED', 'classes/holdfast.WriteFailedError.html#code'],
  ['RaftStorage', 'classes/holdfast_raft.RaftStorage.html'],
])('the search for %s finds %s', (term, address) => {
  expect(search(term)).toContain(address)
})

test('the search finds every alert', () => {
  const rules = read('monitoring/storage.rules.yml') + read('cluster/monitoring/cluster.rules.yml')
  const alerts = matches(rules, /(?<=alert: )\w+/g)
  expect(alerts).toContain('HoldfastStalled')
  expect(alerts.filter((alert) => search(alert).length === 0)).toEqual([])
})
