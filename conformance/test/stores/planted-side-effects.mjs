/**
 * A key-value store with one file for each key. A query such as `?with=worker` adds something that the crash tests
 * must cope with, and may be repeated.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { relative } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const has = (feature) => new URL(import.meta.url).searchParams.getAll('with').includes(feature)

if (has('addon')) await import('lmdb')
if (has('node:sqlite')) await import('node:sqlite')
// From here, the relative path of a store does not begin by climbing to the root.
if (has('relative-path')) process.chdir('/dev')

/** Like the hook of the package when-exit, it lets the signal end the process. */
function addExitHook() {
  process.once('SIGXFSZ', () => process.exit(1))
}

/** A process that gets faults makes other calls than the recording did, so no error can be aimed at a sync. */
const isElusive = has('elusive-syncs') && process.argv.includes('faults')

const sync = (path) => withFile(path, 'r', isElusive ? fs.fdatasyncSync : fs.fsyncSync)

function syncDirectory(path) {
  try {
    sync(path)
  } catch (error) {
    if (!has('optional-directory-sync')) throw error
  }
}

async function write(path, value) {
  const isLate = has('late-process') && value.length > 100_000
  // The recorder then sees the file's name, but not its content.
  if (isLate) fs.writeFileSync(path, '')
  if (has('process') || isLate) execFileSync('/bin/sh', ['-c', '/bin/cat > "$0"', path], { input: value })
  else if (has('worker')) await writeInWorker(path, value)
  else if (has('unchecked-write')) {
    withFile(path, 'w', (file) => fs.writeSync(file, value))
    // A signal is handled only after the other events of a turn.
    await setImmediate().then(() => setImmediate())
  } else fs.writeFileSync(path, value)
}

async function writeInWorker(path, value) {
  const code = "fs.writeFileSync(...require('node:worker_threads').workerData)"
  await once(
    new Worker(`const fs = require('node:fs'); ${code}`, { eval: true, workerData: [path, value] }),
    'exit',
  )
}

export default defineAdapter({
  name: 'files',
  kind: 'key-value',
  maxValueBytes: 200_000,
  open(directory) {
    if (has('relative-path')) fs.mkdirSync(relative('.', `${directory}/sub.d`), { recursive: true })
    return directory
  },
  async set(directory, { key, value }) {
    if (has('exit-hook') && process.listenerCount('SIGXFSZ') < 2) addExitHook()
    await write(`${directory}/${key}.new`, value)
    if (has('mkdtempDisposable')) fs.mkdtempDisposableSync(`${directory}/scratch.`).remove()
    if (has('node:ffi')) process.getBuiltinModule('node:ffi')
    if (has('cp')) fs.cpSync(`${directory}/${key}.new`, `${directory}/${key}.copy`)
    sync(`${directory}/${key}.new`)
    fs.renameSync(`${directory}/${key}.new`, `${directory}/${key}`)
    syncDirectory(directory)
  },
  read(directory) {
    const keys = fs.readdirSync(directory).filter((name) => !name.includes('.'))
    return {
      values: Object.fromEntries(keys.map((key) => [key, fs.readFileSync(`${directory}/${key}`, 'utf8')])),
    }
  },
})
