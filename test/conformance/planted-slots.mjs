/**
 * A log with two batches in each file, in slots of one sector. It creates a file under a temporary name. A query
 * such as `?bug=lazy-rename` plants a bug, and may be repeated.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../conformance/dist/index.js'

const bugs = new URL(import.meta.url).searchParams.getAll('bug')
const has = (bug) => bugs.includes(bug)
const slotBytes = 512

function withFile(path, flags, body) {
  const descriptor = fs.openSync(path, flags)
  try {
    body(descriptor)
  } finally {
    fs.closeSync(descriptor)
  }
}

const sync = (path) => withFile(path, 'r', fs.fsyncSync)

const listFiles = (directory) =>
  fs
    .readdirSync(directory)
    .filter((name) => name.endsWith('.log'))
    .sort()
    .map((name) => join(directory, name))

const readBatches = (directory) =>
  listFiles(directory)
    .flatMap((path) => fs.readFileSync(path, 'utf8').split(' ').filter(Boolean))
    .map((text) => JSON.parse(text))

export default defineAdapter({
  name: 'slots',
  kind: 'log',
  maxValueBytes: 100,
  syncsOnOpen: has('open-skips-files'),
  open(directory) {
    if (!has('open-skips-directory')) sync(directory)
    if (!has('open-skips-files')) for (const path of listFiles(directory)) sync(path)
    return directory
  },
  append(directory, { entries }) {
    const count = readBatches(directory).length
    const path = join(directory, `${1000 + Math.floor(count / 2)}.log`)
    if (!listFiles(directory).includes(path)) {
      const temporary = join(directory, 'next')
      fs.writeFileSync(temporary, ' '.repeat(2 * slotBytes))
      sync(temporary)
      fs.renameSync(temporary, path)
      // A failure of this call keeps the append from its sync.
      if (has('stats-before-sync')) fs.statSync(path)
      if (!has('lazy-rename')) sync(directory)
    }
    withFile(path, 'r+', (descriptor) => {
      fs.writeSync(descriptor, JSON.stringify(entries), slotBytes * (count % 2))
      fs.fsyncSync(descriptor)
    })
  },
  read: (directory) => ({ entries: readBatches(directory).flat() }),
})
