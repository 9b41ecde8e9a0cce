/**
 * A log that rewrites its file at each trim. After a large trim, it publishes the new file when only the first
 * batch is written, so only an interrupted compaction of much data loses entries.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'

const batchBytes = 400_000
const frame = (text) => `${crc32(text)} ${text}\n`
const encode = (index, entry) => frame(`${index} ${entry}`)

function writeSynced(path, flags, text) {
  const descriptor = fs.openSync(path, flags)
  if (text) fs.writeSync(descriptor, text)
  fs.fsyncSync(descriptor)
  fs.closeSync(descriptor)
}

function rewrite({ directory, path, firstIndex, entries }, firstBatchBytes) {
  const text = entries.map((entry, at) => encode(firstIndex + at, entry)).join('')
  writeSynced(`${path}.new`, 'w', text.slice(0, firstBatchBytes))
  fs.renameSync(`${path}.new`, path)
  writeSynced(directory, 'r')
  writeSynced(path, 'a', text.slice(firstBatchBytes))
}

export default defineAdapter({
  name: 'compaction',
  kind: 'log',
  maxValueBytes: 16_000,
  open(directory) {
    const log = { directory, path: join(directory, 'log'), firstIndex: 0, entries: [] }
    for (const line of fs.readFileSync(log.path, { encoding: 'latin1', flag: 'a+' }).split('\n')) {
      const [, index, entry] = line.split(' ')
      if (encode(index, entry) !== `${line}\n`) break
      if (log.entries.push(entry) === 1) log.firstIndex = Number(index)
    }
    rewrite(log, Number.POSITIVE_INFINITY)
    return log
  },
  append(log, { entries }) {
    const end = log.firstIndex + log.entries.length
    writeSynced(log.path, 'a', entries.map((entry, at) => encode(end + at, entry)).join(''))
    log.entries.push(...entries)
  },
  trim(log, { upTo }) {
    if (upTo === log.firstIndex) return
    const removedBytes = log.entries.splice(0, upTo - log.firstIndex).join('').length
    log.firstIndex = upTo
    rewrite(log, removedBytes > 2 * batchBytes ? batchBytes : Number.POSITIVE_INFINITY)
  },
  read: ({ firstIndex, entries }) => ({ firstIndex, entries }),
})
