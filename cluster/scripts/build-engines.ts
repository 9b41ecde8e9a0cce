/**
 * Compiles each engine to cluster/dist/engines/NAME.wasm, and writes the licenses of the bundled code next to it. A
 * missing toolchain disables only the entry point that needs it, and costs one line of output. With
 * `--require`, it fails the build, and the compiler's output is printed.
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

/** An error of `execFileSync` also has the output of the tool. */
type BuildError = NodeJS.ErrnoException & { stderr?: string }
/** A package in the output of `cargo metadata`. */
type Crate = Record<'name' | 'version' | 'license' | 'manifest_path', string> & { source: string | null }

const root = join(import.meta.dirname, '..')
const folder = join(root, 'dist/engines')

function tool(command: string, cwd: string, variables?: NodeJS.ProcessEnv) {
  const env = { ...process.env, ...variables }
  return (...args: string[]) =>
    execFileSync(command, args, { cwd, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
}

/** Throws unless `output` names version 1.`minor` or later. */
function checkVersion(output: string, minor: number) {
  if (Number(/1\.(\d+)/.exec(output)?.[1]) < minor) throw new Error(`${output.trim()} is too old`)
}

/** Makes sure that the standard library for `target` is installed, before the compiler complains about it. */
function ensureRustTarget(source: string, target: string) {
  const rustc = tool('rustc', source)
  checkVersion(rustc('--version'), 100)
  const isInstalled = () => existsSync(rustc('--print', 'target-libdir', '--target', target).trim())
  if (isInstalled()) return
  try {
    tool('rustup', source)('target', 'add', target)
  } catch (error) {
    if ((error as BuildError).code !== 'ENOENT') throw error
  }
  if (!isInstalled()) throw new Error(`the ${target} target is not installed`)
}

/** Returns the license texts. */
function buildWithGo(source: string, built: string) {
  checkVersion(tool('go', root)('version'), 27)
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
  for (const line of modules.split('\n').filter(Boolean))
    components.set(...(line.split('\t') as [string, string]))
  return [...components].map(([name, path]) => `${name}\n\n${readFileSync(join(path, 'LICENSE'), 'utf8')}`)
}

/** Returns the license texts. */
function buildWithCargo(source: string, built: string) {
  const target = 'wasm32-unknown-unknown'
  ensureRustTarget(source, target)
  const cache = process.env['CARGO_TARGET_DIR'] ?? join(root, '../node_modules/.cache/omnipaxos')
  const metadata = tool('cargo', source)(
    'metadata',
    '-q',
    '--locked',
    '--format-version=1',
    '--filter-platform',
    target,
  )
  const crates: [Crate, ...Crate[]] = JSON.parse(metadata).packages.filter(
    (crate: Crate) => crate.source !== null,
  )
  // Keep local paths out of panic messages, so that the build is reproducible.
  const registry = dirname(dirname(crates[0].manifest_path))
  const cargo = tool('cargo', source, { CARGO_ENCODED_RUSTFLAGS: `--remap-path-prefix=${registry}=crates` })
  cargo('build', '-q', '--locked', '--release', '--target', target, '--target-dir', cache)
  copyFileSync(join(cache, target, 'release/holdfast_omnipaxos.wasm'), built)
  return ['The Rust standard library (MIT OR Apache-2.0)', ...crates.map(crateLicense)]
}

function crateLicense({ name, version, license, manifest_path: manifest }: Crate) {
  const files = readdirSync(dirname(manifest)).filter((file) => file.startsWith('LICENSE'))
  const texts = files.map((file) => readFileSync(join(dirname(manifest), file), 'utf8'))
  return [`${name} ${version} (${license})`, ...texts].join('\n\n')
}

function isUpToDate(source: string, outputs: string[]) {
  const names = readdirSync(source, { recursive: true, encoding: 'utf8' })
  const times = names.map((name) => statSync(join(source, name)).mtimeMs)
  return outputs.every((file) => existsSync(file) && statSync(file).mtimeMs > Math.max(...times))
}

/** Describes a failed build in one line. */
function summarize(error: BuildError) {
  if (error.code === 'ENOENT') return `${error.path} was not found`
  if (!error.stderr) return error.message.split('\n')[0]
  const lines = error.stderr.trim().split('\n')
  const cause = lines.find((line) => line.startsWith('error')) ?? lines.at(-1)
  return `${cause} (\`npm run build:engines -- --require\` prints the full output)`
}

const engines = [
  {
    name: 'etcd-raft',
    build: buildWithGo,
    user: 'a Raft member',
    advice: 'Install Go 1.27 or later',
  },
  {
    name: 'omnipaxos',
    build: buildWithCargo,
    user: 'a Paxos member',
    advice: 'Install Rust 1.100 or later with rustup, or add the wasm32-unknown-unknown target',
  },
]

mkdirSync(folder, { recursive: true })
for (const { name, build, user, advice } of engines) {
  const source = join(root, 'engines', name)
  const [built, licenses] = [join(folder, `${name}.wasm`), join(folder, `${name}.LICENSES.txt`)]
  try {
    if (!isUpToDate(source, [built, licenses])) writeFileSync(licenses, build(source, built).join('\n\n'))
  } catch (thrown) {
    const error = thrown as BuildError
    process.stderr.write(`Built without ${name}, which ${user} needs: ${summarize(error)}. ${advice}\n`)
    if (process.argv.includes('--require')) {
      process.stderr.write(error.stderr ?? '')
      process.exitCode = 1
    }
  }
}
