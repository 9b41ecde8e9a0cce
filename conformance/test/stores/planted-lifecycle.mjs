/**
 * A key-value store that replaces one file on every change, and refuses all calls after an error. A query such as
 * `?with=stale-lock` plants a bug or a habit, and may be repeated.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const query = new URL(import.meta.url).searchParams
const has = (feature) => query.getAll('with').includes(feature)

const sync = (path) => withFile(path, 'r', fs.fsyncSync)

function save({ directory, path, values }) {
  fs.writeFileSync(`${path}.new`, Buffer.from(JSON.stringify(values)))
  sync(`${path}.new`)
  fs.renameSync(`${path}.new`, path)
  sync(directory)
}

const writeFarAway = (path) => withFile(`${path}.far`, 'w', (file) => fs.writeSync(file, 'x', 2 ** 42))

/** Blocks, so that no timer in this process can end it. */
function retry(path) {
  withFile(`${path}.new`, 'a', fs.fstatSync)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
}

/** The directories whose store has failed in this process. */
const failed = new Set()

const hang = () => new Promise(() => undefined)

/** It has no digits, because a cause leaves numbers out. */
const wordOfThisRun = `${process.ppid}`.replaceAll(/\d/g, (digit) => 'ghijklmnop'[digit])

function list(directory) {
  try {
    return fs.readdirSync(directory)
  } catch (error) {
    if (has('ignores-listing-error')) return []
    throw error
  }
}

function load(path) {
  try {
    return JSON.parse(fs.readFileSync(path, 'utf8'))
  } catch (error) {
    if (has('ignores-read-error')) return {}
    throw error
  }
}

function checkUsable({ hasFailed }) {
  if (hasFailed) throw new Error('an earlier write failed')
}

export default defineAdapter({
  name: 'lifecycle',
  kind: 'key-value',
  maxValueBytes: 100,
  open(directory) {
    if (has('stale-lock')) fs.mkdirSync(join(directory, 'lock'))
    if (has('pid-file')) fs.writeFileSync(join(directory, 'pid'), `${process.pid}`)
    if (has('random-error')) throw new Error(`the store is ${wordOfThisRun}`)
    sync(directory)
    const path = join(directory, 'db')
    const names = list(directory)
    for (const mark of ['damaged', 'misnamed'])
      if (names.includes(mark)) throw new Error(`the store is ${mark}`)
    if (has('hanging-recovery') && names.includes('db.new')) return hang()
    const values = names.includes('db') && !failed.delete(directory) ? load(path) : {}
    if (has('sparse-after-crash') && fs.existsSync(`${path}.new`)) writeFarAway(path)
    return { directory, path, values }
  },
  set(store, { key, value }) {
    checkUsable(store)
    store.values[key] = value
    store.hasFailed = true
    try {
      save(store)
    } catch (error) {
      if (has('sparse-after-error') && error.syscall === 'fsync') writeFarAway(store.path)
      while (has('endless-retry')) retry(store.path)
      if (has('forgetful-reopen')) failed.add(store.directory)
      const isRename = error.syscall === 'rename'
      if (has('hanging-set') || (has('hanging-rename') && isRename)) return hang()
      if (has('marks-failure'))
        fs.mkdirSync(join(store.directory, has('marks-rename') && isRename ? 'misnamed' : 'damaged'))
      throw error
    }
    store.hasFailed = false
  },
  read(store) {
    checkUsable(store)
    return { values: store.values }
  },
  async close({ directory, path, hasFailed }) {
    if (has('throwing-close')) checkUsable({ hasFailed })
    if (hasFailed && has('erasing-close')) fs.writeFileSync(path, '{}')
    if (hasFailed && has('hanging-close')) await hang()
    if (has('pid-file')) fs.unlinkSync(join(directory, 'pid'))
    if (has('stale-lock')) fs.rmdirSync(join(directory, 'lock'))
  },
  ...(!has('no-simulated-crash') && { simulateCrash() {} }),
})
