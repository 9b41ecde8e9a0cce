/** Extracts the programs from the documentation, and runs them as a user would. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { temporaryDirectory } from './temporary-directory.ts'

export const root = fileURLToPath(new URL('..', import.meta.url))
export const read = (name: string): string => readFileSync(join(root, name), 'utf8')

/** Extracts the JavaScript blocks that import the package. */
export function snippets(name: string): string[] {
  const blocks = read(name).matchAll(/^```(?:js|ts)\n(.*?)^```$/gms)
  return Array.from(blocks, ([, code = '']) => code).filter((code) => /from 'holdfast['/]/.test(code))
}

/** Returns the block labeled `output` that follows `code` before any other program, if there is one. */
export function documentedOutput(name: string, code: string): string | undefined {
  const [, after = ''] = read(name).split(code)
  return /^```text output\n(.*?)^```$/ms.exec(after.split('```js')[0] ?? '')?.[1]
}

/** Extracts the JavaScript block that is labeled with a file name. Such a block cannot run by itself. */
export function namedSnippet(name: string, file: string): string {
  const [, code] = read(name).split(`\`\`\`js ${file}\n`)
  if (code === undefined) throw new Error(`${name} has no block named ${file}`)
  return code.slice(0, code.indexOf('```'))
}

/** Returns whether a program runs members whose engine has not been built. */
export function lacksEngine(code: string): boolean {
  const engine = code.includes("protocol: 'paxos'") ? 'omnipaxos' : 'etcd-raft'
  const runsMembers = /\b(openMember|openKeyValue|simulate)\b/.test(code)
  return runsMembers && !existsSync(join(root, `dist/engines/${engine}.wasm`))
}

/** Creates a project directory with the package installed. */
export function newProject(): string {
  const directory = temporaryDirectory()
  mkdirSync(join(directory, 'node_modules'))
  symlinkSync(root, join(directory, 'node_modules', 'holdfast'))
  for (const peer of ['prom-client']) {
    symlinkSync(join(root, 'node_modules', peer), join(directory, 'node_modules', peer))
  }
  return directory
}

/** Creates a project with a store initialized as in the README. */
export function userProject(store = 'node-1'): string {
  const directory = newProject()
  spawnSync(process.execPath, [join(root, 'dist/src/cli/main.js'), 'init', store], { cwd: directory })
  return directory
}

export function run(code: string, directory: string) {
  writeFileSync(join(directory, 'snippet.mjs'), code)
  return spawnSync(process.execPath, ['snippet.mjs'], { cwd: directory, encoding: 'utf8' })
}
