/** A log that appends to the file `active`, and renames it when it is full. It never cuts off a torn record. */
import fs from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const segmentBytes = Number(new URL(import.meta.url).searchParams.get('bytes'))

const sync = (path) => withFile(path, 'r', fs.fsyncSync)
const toLine = (json) => `${crc32(json)} ${json}\n`
const listSealed = (directory) =>
  fs
    .readdirSync(directory)
    .filter((name) => name !== 'active')
    .sort()

function startSegment(directory) {
  sync(directory)
  withFile(join(directory, 'active'), 'a', fs.fsyncSync)
  sync(directory)
  return directory
}

function readEntries(path) {
  const lines = fs.readFileSync(path, 'latin1').split(/(?<=\n)/)
  const bodies = lines.map((line) => line.slice(line.indexOf(' ') + 1, -1))
  return bodies.filter((json, at) => lines[at] === toLine(json)).flatMap((json) => JSON.parse(json))
}

export default defineAdapter({
  name: 'active segment',
  kind: 'log',
  maxValueBytes: 9000,
  open: startSegment,
  append(directory, { entries }) {
    const path = join(directory, 'active')
    // Two writes let a kill tear the record too.
    for (const part of toLine(JSON.stringify(entries)).split(/(?<=^\d+ )/)) {
      fs.appendFileSync(path, part)
      sync(path)
    }
    if (fs.statSync(path).size <= segmentBytes) return
    fs.renameSync(path, join(directory, `${listSealed(directory).length}`.padStart(6, '0')))
    startSegment(directory)
  },
  read: (directory) => ({
    entries: [...listSealed(directory), 'active'].flatMap((name) => readEntries(join(directory, name))),
  }),
})
