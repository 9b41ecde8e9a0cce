/** A correct log that reads 128 MB once in each process, as a store does that reads a block for each entry. */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const block = Buffer.alloc(32_768)
let readsLeft = Number(process.env['READS'] ?? 0)

const sync = (path) => withFile(path, 'r', fs.fsyncSync)
const load = (path) =>
  fs.statSync(path, { throwIfNoEntry: false }) ? JSON.parse(fs.readFileSync(path, 'utf8')) : []

export default defineAdapter({
  name: 'block reader',
  kind: 'log',
  maxValueBytes: 200,
  open: (directory) => ({ directory, path: join(directory, 'log'), entries: load(join(directory, 'log')) }),
  append(log, { entries }) {
    const next = [...log.entries, ...entries]
    fs.writeFileSync(`${log.path}.new`, JSON.stringify(next).padEnd(block.length))
    sync(`${log.path}.new`)
    fs.renameSync(`${log.path}.new`, log.path)
    sync(log.directory)
    log.entries = next
    withFile(log.path, 'r', (descriptor) => {
      for (; readsLeft > 0; readsLeft--) fs.readSync(descriptor, block, 0, block.length, 0)
    })
  },
  read: ({ entries }) => ({ entries }),
  close() {},
})
