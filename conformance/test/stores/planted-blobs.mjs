/**
 * A key-value store that replaces its index on every change, and gives each long value a file. A query such as
 * `?bug=lazy-blob` plants a bug, and may be repeated.
 */
import fs from 'node:fs'
import { defineAdapter } from '../../dist/index.js'

const has = (bug) => new URL(import.meta.url).searchParams.getAll('bug').includes(bug)
/** About half of the generated values are longer. */
const maxInlineBytes = 500

function sync(path) {
  const descriptor = fs.openSync(path, 'r')
  fs.fsyncSync(descriptor)
  fs.closeSync(descriptor)
}

function save(store, call, key, value) {
  const { directory } = store
  const version = store.index.version + 1
  const isBlob = value?.length > maxInlineBytes
  if (isBlob) {
    fs.writeFileSync(`${directory}/blob-${version}`, value)
    if (!has('lazy-blob')) sync(`${directory}/blob-${version}`)
    sync(directory)
  }
  const index = { version, values: { ...store.index.values, [key]: isBlob ? version : value } }
  if (value === undefined) delete index.values[key]
  fs.writeFileSync(`${directory}/index.new`, JSON.stringify(index))
  sync(`${directory}/index.new`)
  fs.renameSync(`${directory}/index.new`, `${directory}/index`)
  if (!has(`lazy-rename-in-${call}`)) sync(directory)
  store.index = index
}

export default defineAdapter({
  name: 'blobs',
  kind: 'key-value',
  maxValueBytes: 200_000,
  open(directory) {
    const path = `${directory}/index`
    sync(directory)
    const exists = fs.statSync(path, { throwIfNoEntry: false })
    return { directory, index: exists ? JSON.parse(fs.readFileSync(path)) : { version: 0, values: {} } }
  },
  set: (store, { key, value }) => save(store, 'set', key, value),
  delete: (store, { key }) => save(store, 'delete', key, undefined),
  read({ directory, index }) {
    const load = (value) =>
      typeof value === 'number' ? fs.readFileSync(`${directory}/blob-${value}`, 'utf8') : value
    return {
      values: Object.fromEntries(Object.entries(index.values).map(([key, value]) => [key, load(value)])),
    }
  },
})
