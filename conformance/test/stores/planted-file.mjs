/**
 * A key-value store that rewrites one checksummed file on every change. A query such as `?bug=no-checksum`
 * enables a bug that appears only after an I/O error, corruption or a second crash.
 */
import {
  closeSync,
  existsSync,
  fsync,
  fsyncSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'

const query = new URL(import.meta.url).searchParams
const bug = query.get('bug')

function sync(path) {
  const descriptor = openSync(path, 'r')
  try {
    fsyncSync(descriptor)
  } catch (error) {
    if (bug !== 'retry-sync') throw error
    fsyncSync(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

/** Planted bug: does not wait for the sync. */
function startSync(path) {
  const descriptor = openSync(path, 'r')
  fsync(descriptor, () => closeSync(descriptor))
}

function write(path, text) {
  const bytes = Buffer.from(text)
  const descriptor = openSync(path, 'w')
  try {
    for (let at = 0; at < bytes.length;) {
      const count = writeSync(descriptor, bytes, at)
      at = bug === 'ignore-short-writes' ? bytes.length : at + count
    }
  } finally {
    closeSync(descriptor)
  }
  sync(path)
}

function read(path) {
  const text = readFileSync(path, 'utf8')
  const body = text.slice(text.indexOf(' ') + 1)
  if (bug !== 'no-checksum' && text !== `${crc32(body)} ${body}`)
    throw new (bug === 'type-error' ? TypeError : Error)(`${path} is corrupt`)
  return JSON.parse(body)
}

class Store {
  constructor(directory) {
    this.directory = directory
    this.path = join(directory, 'state')
    if (bug === 'link-outside' && !existsSync(`${directory}/link`)) symlinkSync('/', `${directory}/link`)
    if (bug === 'block' && existsSync(this.path)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
    if (bug === 'exit' && existsSync(this.path)) process.exit(7)
    if (bug === 'recover-in-place') this.#recover()
    // The previous process may have been killed before syncing its rename.
    if (bug !== 'expose-unsynced') sync(directory)
    this.values = this.#exists() ? read(this.path) : {}
  }

  #exists() {
    if (bug === 'failed-stat-is-missing') return existsSync(this.path)
    if (bug !== 'failed-listing-is-empty') return statSync(this.path, { throwIfNoEntry: false })
    try {
      return readdirSync(this.directory).includes('state')
    } catch (error) {
      if (error.code !== 'EIO') throw error
    }
  }

  /** Planted bug: deletes the old file before its replacement exists. */
  #recover() {
    const temporary = `${this.path}.new`
    if (!existsSync(temporary) || !existsSync(this.path)) return
    const text = readFileSync(this.path)
    rmSync(this.path)
    write(temporary, text)
    renameSync(temporary, this.path)
  }

  set({ key, value }) {
    // Stay poisoned after a failure, because the on-disk state is unknown.
    if (this.failure !== undefined) throw this.failure
    try {
      this.#save({ ...this.values, [key]: value })
    } catch (error) {
      this.failure = error
      throw error
    }
  }

  #save(values) {
    const body = JSON.stringify(values)
    const temporary = `${this.path}.${query.has('random-names') ? crypto.randomUUID() : 'new'}`
    write(temporary, `${crc32(body)} ${body}`)
    renameSync(temporary, this.path)
    if (bug === 'unawaited-sync') startSync(this.directory)
    else sync(this.directory)
    this.values = values
  }
}

export default defineAdapter({
  name: 'planted',
  kind: 'key-value',
  syncsOnOpen: query.get('syncsOnOpen') !== 'false',
  detectsCorruption: true,
  open: (directory) => new Store(directory),
  set: (store, args) => store.set(args),
  read: ({ values }) => ({ values }),
})
