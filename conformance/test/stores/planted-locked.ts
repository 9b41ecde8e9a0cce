/**
 * A key-value store that appends to one file, and never removes the lock file that a crash has left. A power
 * failure can lose that file, and the store then opens. With `BUGS=lazy`, `set` also does not sync.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const isLazy = process.env['BUGS'] === 'lazy'

/** Returns the values of the intact lines, and the size of those lines. */
function load(path: string) {
  const values: Record<string, string> = {}
  let bytes = 0
  for (const line of fs.readFileSync(path, 'utf8').split('\n').slice(0, -1)) {
    try {
      Object.assign(values, JSON.parse(line))
    } catch {
      break
    }
    bytes += Buffer.byteLength(line) + 1
  }
  return { values, bytes }
}

export default defineAdapter({
  name: 'locked',
  kind: 'key-value',
  maxValueBytes: 20,
  open(directory) {
    const [path, lock] = [join(directory, 'data'), join(directory, 'lock')]
    if (fs.existsSync(lock)) throw new Error('the store is locked')
    withFile(path, 'a', fs.fsyncSync)
    withFile(directory, 'r', fs.fsyncSync)
    fs.writeFileSync(lock, '1234\n')
    const { values, bytes } = load(path)
    withFile(path, 'r+', (file) => {
      fs.ftruncateSync(file, bytes)
      fs.fsyncSync(file)
    })
    return { directory, path, lock, values }
  },
  set({ path, values }, { key, value }) {
    values[key] = value
    withFile(path, 'a', (file) => {
      fs.writeFileSync(file, `${JSON.stringify({ [key]: value })}\n`)
      if (!isLazy) fs.fsyncSync(file)
    })
  },
  read: ({ values }) => ({ values }),
  close({ directory, path, lock }) {
    withFile(path, 'r+', fs.fsyncSync)
    fs.unlinkSync(lock)
    withFile(directory, 'r', fs.fsyncSync)
  },
})
