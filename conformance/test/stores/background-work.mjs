/**
 * A store whose calls never turn the event loop. It keeps its values in memory, and only its background work
 * touches a file. That work syncs the file again and again, and `?work=` says how.
 */
import fs from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import { defineAdapter } from '../../dist/index.js'

const write = {
  blocking: (path) => fs.writeFileSync(path, '.', { flush: true }),
  callback: (path) => promisify(fs.writeFile)(path, '.', { flush: true }),
  async handle(path) {
    await using handle = await fs.promises.open(path, 'w')
    await handle.write('.')
    await handle.sync()
  },
  async stream(path) {
    const handle = await fs.promises.open(path, 'w')
    handle.createWriteStream({ flush: true }).write('.')
    await handle.close()
  },
}[new URL(import.meta.url).searchParams.get('work')]

const valuesByDirectory = new Map()

export default defineAdapter({
  name: 'background work',
  kind: 'key-value',
  open: (directory) => ({ values: valuesByDirectory.getOrInsert(directory, {}), directory }),
  set(store, { key, value }) {
    store.values[key] = value
    store.job ??= setImmediate(`${store.directory}/background`)
      .then(write)
      .then(() => delete store.job)
  },
  read: ({ values }) => ({ values }),
  close: ({ job }) => job,
})
