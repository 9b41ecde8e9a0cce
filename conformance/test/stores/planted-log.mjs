/**
 * A single-file log with one checksummed line per append. With `?bug=hole` it continues after a failed write,
 * leaving a hole that hides all later lines from recovery. With `?bug=trust-cache` it leaves such a hole when
 * it is reopened after a failed sync.
 */
import { closeSync, constants, fsyncSync, ftruncateSync, openSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'

const bug = new URL(import.meta.url).searchParams.get('bug')
const encodeLine = (text) => `${crc32(text)} ${text}\n`

class Log {
  entries = []
  size = 0

  constructor(directory) {
    this.file = openSync(join(directory, 'log'), constants.O_RDWR | constants.O_CREAT)
    let last = ''
    for (const line of readFileSync(this.file, 'utf8').split('\n')) {
      const text = line.slice(line.indexOf(' ') + 1)
      if (`${line}\n` !== encodeLine(text)) break
      this.entries.push(...JSON.parse(text))
      last = encodeLine(text)
      this.size += Buffer.byteLength(last)
    }
    // If the sync of the last line failed, no later sync writes it.
    if (bug !== 'trust-cache') this.#write(Buffer.from(last), this.size - Buffer.byteLength(last))
    ftruncateSync(this.file, this.size)
    fsyncSync(this.file)
    const parent = openSync(directory, 'r')
    fsyncSync(parent)
    closeSync(parent)
  }

  #write(bytes, from) {
    for (let at = 0; at < bytes.length;) at += writeSync(this.file, bytes, at, bytes.length - at, from + at)
  }

  read() {
    // A failed read makes the tests reopen the store.
    if (this.failure !== undefined) throw this.failure
    return { entries: this.entries }
  }

  append({ entries }) {
    if (this.failure !== undefined) throw this.failure
    const bytes = Buffer.from(encodeLine(JSON.stringify(entries)))
    const from = this.size
    this.size += bytes.length
    try {
      this.#write(bytes, from)
      fsyncSync(this.file)
    } catch (error) {
      if (bug !== 'hole' || error.syscall !== 'write') this.failure = error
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
  read: (log) => log.read(),
  close: ({ file }) => closeSync(file),
})
