/**
 * Compiles each engine to dist/engines/NAME.wasm, and writes the licenses of the bundled code next to it. A
 * missing toolchain disables only the entry point that needs it, unless `--require` is passed.
 */
import { execFileSync } from 'node:child_process'
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'

const root = join(import.meta.dirname, '..')
const folder = join(root, 'dist/engines')

function tool(command, cwd, variables) {
  const env = { ...process.env, ...variables }
  return (...args) =>
    execFileSync(command, args, { cwd, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })
}

/** Returns the license texts. Go downloads the toolchain named in go.mod. */
function buildWithGo(source, built) {
  const go = tool('go', source, { GOOS: 'wasip1', GOARCH: 'wasm', GOFLAGS: '-mod=readonly' })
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
  return [...components].map(([name, path]) => `${name}\n\n${readFileSync(join(path, 'LICENSE'), 'utf8')}`)
}

/** Returns the license texts. */
function buildWithCargo(source, built) {
  const target = 'wasm32-unknown-unknown'
  const cache = process.env.CARGO_TARGET_DIR ?? join(root, 'node_modules/.cache/omnipaxos')
  const metadata = tool('cargo', source)(
    'metadata',
    '-q',
    '--locked',
    '--format-version=1',
    '--filter-platform',
    target,
  )
  const crates = JSON.parse(metadata).packages.filter((crate) => crate.source !== null)
  // Keep local paths out of panic messages, so that the build is reproducible.
  const registry = dirname(dirname(crates[0].manifest_path))
  const cargo = tool('cargo', source, { CARGO_ENCODED_RUSTFLAGS: `--remap-path-prefix=${registry}=crates` })
  cargo('build', '-q', '--locked', '--release', '--target', target, '--target-dir', cache)
  copyFileSync(join(cache, target, 'release/holdfast_omnipaxos.wasm'), built)
  return ['The Rust standard library (MIT OR Apache-2.0)', ...crates.map(crateLicense)]
}

function crateLicense({ name, version, license, manifest_path: manifest }) {
  const files = readdirSync(dirname(manifest)).filter((file) => file.startsWith('LICENSE'))
  const texts = files.map((file) => readFileSync(join(dirname(manifest), file), 'utf8'))
  return [`${name} ${version} (${license})`, ...texts].join('\n\n')
}

function isUpToDate(source, outputs) {
  const times = readdirSync(source, { recursive: true }).map((name) => statSync(join(source, name)).mtimeMs)
  return outputs.every((file) => existsSync(file) && statSync(file).mtimeMs > Math.max(...times))
}

const engines = [
  { name: 'etcd-raft', build: buildWithGo, user: 'holdfast/cluster', advice: 'Install Go 1.21 or later' },
  {
    name: 'omnipaxos',
    build: buildWithCargo,
    user: 'holdfast/paxos-cluster',
    advice: 'Install Rust 1.85 or later and run `rustup target add wasm32-unknown-unknown`',
  },
]

mkdirSync(folder, { recursive: true })
for (const { name, build, user, advice } of engines) {
  const source = join(root, 'engines', name)
  const [built, licenses] = [join(folder, `${name}.wasm`), join(folder, `${name}.LICENSES.txt`)]
  try {
    if (!isUpToDate(source, [built, licenses])) writeFileSync(licenses, build(source, built).join('\n\n'))
  } catch (error) {
    const reason = error.code === 'ENOENT' ? `${error.path} was not found` : error.message
    process.stderr.write(`Built without ${name}, which ${user} needs: ${reason}. ${advice}\n`)
    if (process.argv.includes('--require')) process.exitCode = 1
  }
}
