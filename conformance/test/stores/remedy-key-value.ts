/**
 * A correct key-value store, which replaces one file on every change. The variable BUGS lists bugs, each of
 * which takes away the code that one remedy asks for.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

export type KeyValueBug =
  | 'no-file-sync'
  | 'sync-after-rename'
  | 'no-sync-after-rename'
  | 'no-sync-in-close'
  | 'rewrites-in-place'
  | 'keeps-stale-lock'
  | 'saves-only-in-close'
  | 'ignores-read-error'
  | 'no-rejection'
  | 'no-release-after-error'
  | 'no-queue'
  | 'global-values'
  | 'clears-values'
  | 'promises-to-detect-corruption'
  | 'garbles-values'
  | 'recovery-drops-key'

const bugs = process.env['BUGS']?.split(' ') ?? []
const has = (bug: KeyValueBug): boolean => bugs.includes(bug)

type Values = Record<string, string>

const globalValues: Values = {}

const sync = (path: string): void => withFile(path, 'r', fs.fsyncSync)

function load(path: string): Values {
  try {
    return JSON.parse(fs.readFileSync(path, 'utf8'))
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || (code !== undefined && has('ignores-read-error'))) return {}
    throw error
  }
}

/** Stands for work on the thread pool, such as compression, whose duration varies. */
async function encode(values: Values): Promise<Buffer> {
  const bytes = Buffer.from(JSON.stringify(values))
  while (Math.random() < 0.6) await setImmediate()
  return bytes
}

class Store {
  readonly #directory: string
  readonly #path: string
  readonly #lock: string
  readonly #values: Values = has('global-values') ? globalValues : {}
  #queue: Promise<void> = Promise.resolve()
  #hasFailed = false

  constructor(directory: string) {
    this.#directory = directory
    this.#path = join(directory, 'values.json')
    this.#lock = join(directory, 'lock')
    const hasCrashed = fs.readdirSync(directory).includes('lock')
    // A real store would first check that the owner of the lock is dead.
    if (!has('keeps-stale-lock')) fs.rmSync(this.#lock, { force: true })
    fs.closeSync(fs.openSync(this.#lock, 'wx'))
    sync(directory)
    if (has('clears-values')) for (const key of Object.keys(this.#values)) delete this.#values[key]
    Object.assign(this.#values, load(this.#path))
    if (hasCrashed && has('recovery-drops-key')) delete this.#values[Object.keys(this.#values).at(-1) ?? '']
  }

  #save(bytes: Buffer, syncsFile = !has('no-file-sync')): void {
    const copy = has('rewrites-in-place') ? this.#path : `${this.#path}.new`
    fs.writeFileSync(copy, bytes)
    if (syncsFile && !has('sync-after-rename')) sync(copy)
    if (copy !== this.#path) fs.renameSync(copy, this.#path)
    if (has('sync-after-rename')) sync(this.#path)
    if (!has('no-sync-after-rename')) sync(this.#directory)
  }

  async #change(key: string, value: string): Promise<void> {
    const values = { ...this.read(), [key]: has('garbles-values') ? `${value}!` : value }
    try {
      if (!has('saves-only-in-close')) this.#save(await encode(values))
      Object.assign(this.#values, values)
    } catch (error) {
      this.#hasFailed = true
      throw error
    }
  }

  set(key: string, value: string): Promise<void> {
    if (has('no-queue')) return this.#change(key, value)
    return new Promise((resolve, reject) => {
      const changed = this.#queue.then(() => this.#change(key, value))
      changed.then(resolve, (error) => has('no-rejection') || reject(error))
      this.#queue = new Promise((release) => {
        changed.then(release, () => has('no-release-after-error') || release())
      })
    })
  }

  read(): Values {
    if (this.#hasFailed) throw new Error('an earlier set failed')
    return this.#values
  }

  /** Saves once more, as many stores do. */
  async close(): Promise<void> {
    await this.#queue
    if (!this.#hasFailed) this.#save(Buffer.from(JSON.stringify(this.#values)), !has('no-sync-in-close'))
    fs.unlinkSync(this.#lock)
    sync(this.#directory)
  }
}

export default defineAdapter({
  name: 'key-value store',
  kind: 'key-value',
  maxValueBytes: 2000,
  detectsCorruption: has('promises-to-detect-corruption'),
  open: (directory) => new Store(directory),
  set: (store, { key, value }) => store.set(key, value),
  read: (store) => ({ values: store.read() }),
  close: (store) => store.close(),
})
