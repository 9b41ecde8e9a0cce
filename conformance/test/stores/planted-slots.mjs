/**
 * A log with two batches in each file, in slots of one sector. It creates a file under a temporary name. A
 * query such as `?bug=lazy-rename` plants a bug, and may be repeated.
 */
import fs from 'node:fs'
import { basename, join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const bugs = new URL(import.meta.url).searchParams.getAll('bug')
const has = (bug) => bugs.includes(bug)
const slotBytes = 512
/** These are right only while a process serves one directory. */
const cachedEntries = []
const syncedNames = new Set()
let lastRead = { entries: [] }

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

/**
 * Takes other entries of the same count for those of the last read, but only once. A rerun therefore passes.
 */
function readThroughCache(directory, entries) {
  const cached = lastRead
  lastRead = { directory, entries }
  const isHit = cached.directory !== directory && cached.entries.length === entries.length
  return { entries: isHit ? cached.entries : entries }
}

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
      const isSynced = has('global-syncs') && syncedNames.has(basename(path))
      if (!has('lazy-rename') && !isSynced) sync(directory)
      syncedNames.add(basename(path))
    }
    withFile(path, 'r+', (descriptor) => {
      fs.writeSync(descriptor, JSON.stringify(entries), slotBytes * (count % 2))
      fs.fdatasyncSync(descriptor)
    })
  },
  read(directory) {
    const entries = readBatches(directory).flat()
    if (has('last-read-cache')) return readThroughCache(directory, entries)
    if (!has('global-cache')) return { entries }
    cachedEntries.push(...entries.slice(cachedEntries.length))
    return { entries: cachedEntries.slice(0, entries.length) }
  },
})
