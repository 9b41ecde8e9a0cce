/** Ignores a full disk while it copies a file, and then renames the missing or empty copy over its data. */
import fs from 'node:fs'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const sync = (path, flags) => withFile(path, flags, fs.fsyncSync)

export default defineAdapter({
  name: 'copier',
  kind: 'key-value',
  open(directory) {
    const path = `${directory}/data`
    const text = fs.statSync(path, { throwIfNoEntry: false }) && fs.readFileSync(path, 'utf8')
    sync(directory, 'r')
    return { directory, values: JSON.parse(text || '{}') }
  },
  set(store, { key, value }) {
    if (store.hasFailed) throw new Error('Open the store again')
    store.hasFailed = true
    const [draft, next, data] = ['draft', 'next', 'data'].map((name) => `${store.directory}/${name}`)
    const values = { ...store.values, [key]: value }
    fs.writeFileSync(draft, JSON.stringify(values))
    try {
      fs.copyFileSync(draft, next)
    } catch (error) {
      if (error.code !== 'ENOSPC') throw error
    }
    sync(next, 'a')
    fs.renameSync(next, data)
    sync(store.directory, 'r')
    Object.assign(store, { values, hasFailed: false })
  },
  read: ({ values }) => ({ values }),
  close() {},
})
