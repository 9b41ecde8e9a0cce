/**
 * A single-file log with one checksummed line per append. With `?bug=hole` it continues after a failed write,
 * leaving a hole that hides all later lines from recovery.
 */
import { closeSync, constants, fsyncSync, ftruncateSync, openSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../conformance/dist/index.js'

const hasHole = new URL(import.meta.url).searchParams.get('bug') === 'hole'
const encodeLine = (text) => `${crc32(text)} ${text}\n`

class Log {
  entries = []
  size = 0

  constructor(directory) {
    this.file = openSync(join(directory, 'log'), constants.O_RDWR | constants.O_CREAT)
    for (const line of readFileSync(this.file, 'utf8').split('\n')) {
      const text = line.slice(line.indexOf(' ') + 1)
      if (`${line}\n` !== encodeLine(text)) break
      this.entries.push(...JSON.parse(text))
      this.size += Buffer.byteLength(encodeLine(text))
    }
    ftruncateSync(this.file, this.size)
    fsyncSync(this.file)
    const parent = openSync(directory, 'r')
    fsyncSync(parent)
    closeSync(parent)
  }

  append({ entries }) {
    if (this.failure !== undefined) throw this.failure
    const bytes = Buffer.from(encodeLine(JSON.stringify(entries)))
    const from = this.size
    this.size += bytes.length
    try {
      for (let at = 0; at < bytes.length; )
        at += writeSync(this.file, bytes, at, bytes.length - at, from + at)
      fsyncSync(this.file)
    } catch (error) {
      if (!hasHole || error.syscall !== 'write') this.failure = error
      throw error
    }
    this.entries.push(...entries)
  }
}

export default defineAdapter({
  name: 'planted',
  kind: 'log',
  isAtomic: true,
  open: (directory) => new Log(directory),
  append: (log, args) => log.append(args),
  read: ({ entries }) => ({ entries }),
  close: ({ file }) => closeSync(file),
})
