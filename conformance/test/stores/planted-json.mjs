/**
 * A key-value store that replaces a JSON file on every change, as applications do by hand. After an error it refuses
 * further writes. A query such as `?with=no-queue` plants a bug or a habit, and may be repeated.
 */
import { randomUUID } from 'node:crypto'
import fs from 'node:fs'
import { open, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setInterval } from 'node:timers'
import { setTimeout } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'

const query = new URL(import.meta.url).searchParams
const has = (feature) => query.getAll('with').includes(feature)
/** A directory that is not the store's. */
const outside = query.get('outside')
const trace = has('outside-descriptor') && fs.openSync(join(outside, 'trace'), 'a')

const encode = (values) => JSON.stringify({ values, checksum: crc32(JSON.stringify(values)) })

function decode(text) {
  if (!has('checksum')) return JSON.parse(text).values
  const [, values = '', checksum] = /^\{"values":(.*),"checksum":(\d+)\}$/.exec(text) ?? []
  if (`${crc32(values)}` !== checksum) throw new Error('the file is corrupt')
  return JSON.parse(values)
}

async function sync(path) {
  const file = await open(path, 'r')
  await file.sync().finally(() => file.close())
}

function rethrow(error) {
  if (error) throw error
}

/** Each ends the process. */
const accidents = {
  'uncaught-fsync': () => fs.fsync(999, rethrow),
  'uncaught-rename': (path) => fs.rename(`${path}.missing`, path, rethrow),
  'unhandled-rejection': (path) => readFile(`${path}.missing`),
  'uncaught-object': () => setImmediate(rethrow, { reason: 'no error' }),
  'uncaught-size': (path) => setImmediate(() => path.missing.size),
  'uncaught-name': (path) => setImmediate(() => path.missing.name),
  'uncaught-bug': (path) =>
    setImmediate(function flushLater() {
      path.flush()
    }),
}

async function save(store, text) {
  const { directory, path } = store
  for (const [name, accident] of Object.entries(accidents))
    if (has(name) && Math.random() < Number(query.get('accidents') ?? 1))
      await new Promise(() => void accident(path))
  const temporary = has('no-queue') ? `${path}.${randomUUID()}.tmp` : `${path}.new`
  await writeFile(temporary, text, {
    flush: !has('lazy-file') && !(has('moody-file') && Math.random() < 0.5),
  })
  // Stands for a busy thread pool.
  if (Math.random() < Number(query.get('pauses'))) await setTimeout(20)
  if (has('pauses-if-recorded') && /recording|faults/.test(process.argv.at(-1)) && store.saves++ % 7 === 0)
    await setTimeout(50)
  await rename(temporary, path)
  await sync(directory)
  if (has('outside-files')) await writeFile(join(outside, `blob-${text.length}`), text)
  if (has('outside-temporary')) {
    const scratch = join(outside, randomUUID())
    fs.writeFileSync(scratch, text)
    fs.unlinkSync(scratch)
  }
  if (trace) fs.writeSync(trace, 'set\n')
}

export default defineAdapter({
  name: 'json',
  kind: 'key-value',
  maxValueBytes: 10_000,
  detectsCorruption: has('checksum'),
  volatileFiles: query.getAll('volatile'),
  async open(directory) {
    const path = join(directory, 'db.json')
    const text = await readFile(path, 'utf8').catch((error) =>
      error.code === 'ENOENT' ? encode({}) : rethrow(error),
    )
    if (has('open-handle')) {
      globalThis.gc()
      await open(directory, 'r')
    }
    if (has('open-descriptors')) for (let count = 0; count < 10; count++) fs.openSync(directory, 'r')
    if (has('timer')) {
      // It fails only if it runs during another history.
      const history = directory
      globalThis.currentHistory = history
      setInterval(
        () => globalThis.currentHistory === history || rethrow(new Error('a stale timer')),
        1,
      ).unref()
    }
    return { directory, path, values: decode(text), queue: Promise.resolve(), saves: 0 }
  },
  set(store, { key, value }) {
    const write = () => {
      store.values[key] = value
      return save(store, encode(store.values))
    }
    if (has('no-queue')) return write()
    store.queue = store.queue.then(write)
    return store.queue
  },
  read: ({ values }) => ({ values }),
})
