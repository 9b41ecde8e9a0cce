/**
 * Checks that the published type declarations are self-contained. Compiles a consumer of every entry point
 * against the packed package, in strict mode and without skipLibCheck.
 */
import { execFileSync } from 'node:child_process'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = fileURLToPath(new URL('..', import.meta.url))
const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
const project = mkdtempSync(join(tmpdir(), 'holdfast-consumer-'))
const run = (command, args, cwd = project) =>
  execFileSync(command, args, { cwd, stdio: ['ignore', 'inherit', 'inherit'] })

try {
  const modules = join(project, 'node_modules')
  mkdirSync(modules)
  for (const name of readdirSync(join(root, 'node_modules'))) {
    if (!name.startsWith('.') && !name.startsWith('holdfast'))
      symlinkSync(join(root, 'node_modules', name), join(modules, name))
  }
  run('npm', ['pack', '--silent', '--ignore-scripts', '--pack-destination', project], root)
  const [packed] = readdirSync(project).filter((name) => name.endsWith('.tgz'))
  mkdirSync(join(modules, 'holdfast'))
  run('tar', ['xzf', packed, '-C', join(modules, 'holdfast'), '--strip-components', '1'])

  const entries = Object.keys(exports).filter((entry) => entry !== './package.json')
  const imports = entries.map(
    (entry, at) => `export * as entry${at} from '${entry.replace('.', 'holdfast')}'`,
  )
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
  writeFileSync(join(project, 'consumer.ts'), `${imports.join('\n')}\n`)
  for (const [module, resolution] of [
    ['nodenext', 'nodenext'],
    ['esnext', 'bundler'],
  ]) {
    const args = ['--noEmit', '--strict', '--skipLibCheck', 'false', '--target', 'es2022', '--types', 'node']
    const lib = ['--lib', 'es2023,esnext.disposable', '--module', module, '--moduleResolution', resolution]
    run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc'), ...args, ...lib, 'consumer.ts'])
    process.stdout.write(`ok  ${resolution}: ${entries.join(', ')}\n`)
  }
} finally {
  rmSync(project, { recursive: true, force: true })
}
