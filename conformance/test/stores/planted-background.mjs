/**
 * A key-value store that syncs its file on a pool thread. The main thread makes more syncs, so it would
 * take a fault that is meant for that call. `?bug=ignore-sync-error` enables a bug.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { defineAdapter } from '../../dist/index.js'

const bug = new URL(import.meta.url).searchParams.get('bug')

const load = (path) =>
  fs.statSync(path, { throwIfNoEntry: false }) ? JSON.parse(fs.readFileSync(path, 'utf8')) : {}

async function save({ path, directory }, key, value) {
  const file = fs.openSync(`${path}.new`, 'w')
  try {
    fs.writeFileSync(file, JSON.stringify({ ...load(path), [key]: value }))
    await promisify(fs.fsync)(file).catch((error) => bug === 'ignore-sync-error' || Promise.reject(error))
  } finally {
    fs.closeSync(file)
  }
  fs.renameSync(`${path}.new`, path)
  fs.fsyncSync(directory)
}

export default defineAdapter({
  name: 'background',
  kind: 'key-value',
  open(path) {
    const directory = fs.openSync(path, 'r')
    fs.fsyncSync(directory)
    fs.fsyncSync(directory)
    return { path: join(path, 'state'), directory, queue: Promise.resolve() }
  },
  set(store, { key, value }) {
    store.queue = store.queue.then(() => save(store, key, value))
    return store.queue
  },
  read: ({ path }) => ({ values: load(path) }),
  close: ({ directory }) => fs.closeSync(directory),
})
