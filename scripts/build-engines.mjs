/**
 * Compiles etcd's raft library to dist/engines/etcd-raft.wasm, and writes the licenses of the bundled code
 * next to it. Requires Go 1.21 or later, which downloads the toolchain named in go.mod. Without Go,
 * everything except `holdfast/cluster` still works.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const source = join(import.meta.dirname, '../engines/etcd-raft')
const folder = join(import.meta.dirname, '../dist/engines')
const built = join(folder, 'etcd-raft.wasm')
const licenses = join(folder, 'etcd-raft.LICENSES.txt')

function go(...args) {
  const env = { ...process.env, GOOS: 'wasip1', GOARCH: 'wasm', GOFLAGS: '-mod=readonly' }
  return execFileSync('go', args, {
    cwd: source,
    env,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
}

function isUpToDate() {
  const changedAt = Math.max(...readdirSync(source).map((name) => statSync(join(source, name)).mtimeMs))
  return existsSync(licenses) && existsSync(built) && statSync(built).mtimeMs > changedAt
}

function build() {
  mkdirSync(folder, { recursive: true })
  // Omit local paths, symbols and version control data, so that the build is reproducible.
  go('build', '-buildmode=c-shared', '-buildvcs=false', '-trimpath', '-ldflags=-s -w -buildid=', '-o', built)
  const modules = go(
    'list',
    '-deps',
    '-f',
    '{{with .Module}}{{if .Version}}{{.Path}} {{.Version}}\t{{.Dir}}{{end}}{{end}}',
  )
  const components = new Map([[`Go ${go('env', 'GOVERSION').trim()}`, go('env', 'GOROOT').trim()]])
  for (const line of modules.split('\n').filter(Boolean)) components.set(...line.split('\t'))
  const texts = [...components].map(
    ([name, root]) => `${name}\n\n${readFileSync(join(root, 'LICENSE'), 'utf8')}`,
  )
  writeFileSync(licenses, texts.join('\n\n'))
}

try {
  if (!isUpToDate()) build()
} catch (error) {
  const reason = error.code === 'ENOENT' ? 'Go is not installed' : error.message
  process.stderr.write(`Built without etcd's raft library, which holdfast/cluster needs: ${reason}\n`)
}
