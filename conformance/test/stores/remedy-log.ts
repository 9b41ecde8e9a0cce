/**
 * A correct append-only log. The variable BUGS lists bugs, each of which takes away the code that one remedy
 * asks for.
 *
 * Each append is one record, a line with a checksum. A clean close leaves the number of records in the file
 * `clean`, which lets the next open tell corruption from a torn write.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

export type LogBug =
  | 'no-sync-in-append'
  | 'no-sync-after-create'
  | 'no-sync-after-delete'
  | 'no-file-sync-in-open'
  | 'no-directory-sync-in-open'
  | 'no-sync-in-close'
  | 'no-checksum'
  | 'no-checksum-after-close'
  | 'no-position-in-checksum'
  | 'no-count-check'
  | 'no-truncation'
  | 'no-rewrite'
  | 'no-write-loop'
  | 'ignores-failed-write'
  | 'retries-sync'
  | 'goes-on-after-failed-sync'
  | 'goes-on-after-failed-write'
  | 'writes-in-close-after-error'

const bugs = process.env['BUGS']?.split(' ') ?? []
const has = (bug: LogBug): boolean => bugs.includes(bug)

/** So few that every other append starts a segment. */
const recordsPerSegment = 2
const checksumLength = 8

const sync = (path: string): void => withFile(path, 'r', fs.fsyncSync)

function write(descriptor: number, text: string): void {
  const bytes = Buffer.from(text)
  let written = fs.writeSync(descriptor, bytes)
  if (has('no-write-loop')) return
  while (written < bytes.length) written += fs.writeSync(descriptor, bytes, written)
}

function toRecord(json: string, position: number): string {
  const checksum = crc32(has('no-position-in-checksum') ? json : `${position} ${json}`)
  return `${checksum.toString(16).padStart(checksumLength, '0')}${json}\n`
}

const jsonOf = (record: string): string => record.slice(checksumLength, -1)

class Log {
  readonly #directory: string
  readonly #records: string[] = []
  #segmentCount = 0
  #error: NodeJS.ErrnoException | undefined

  constructor(directory: string) {
    this.#directory = directory
    const names = fs.readdirSync(directory)
    const isClean = names.includes('clean')
    const checksRecords = !has('no-checksum') && !(isClean && has('no-checksum-after-close'))
    while (this.#isSegmentFull && names.includes(`${this.#segmentCount}.log`))
      this.#loadSegment(checksRecords)
    if (isClean && !has('no-count-check')) {
      const count = fs.readFileSync(this.#path('clean'), 'utf8')
      if (count !== `${this.#records.length}`) throw new Error('the log is corrupt')
    }
    if (this.#segmentCount > 0) this.#recoverLastSegment()
    if (!has('no-directory-sync-in-open')) sync(directory)
    if (isClean) {
      fs.unlinkSync(this.#path('clean'))
      if (!has('no-sync-after-delete')) sync(directory)
    }
  }

  #path(name: string): string {
    return join(this.#directory, name)
  }

  get #lastSegment(): string {
    return this.#path(`${this.#segmentCount - 1}.log`)
  }

  get #isSegmentFull(): boolean {
    return this.#records.length >= this.#segmentCount * recordsPerSegment
  }

  /** Loads the records of the next segment, up to the first bad one. */
  #loadSegment(checksRecords: boolean): void {
    this.#segmentCount += 1
    for (const record of fs.readFileSync(this.#lastSegment, 'utf8').match(/[^\n]*\n/gy) ?? []) {
      if (checksRecords && record !== toRecord(jsonOf(record), this.#records.length)) return
      this.#records.push(record)
    }
  }

  #recoverLastSegment(): void {
    const text = this.#records.slice((this.#segmentCount - 1) * recordsPerSegment).join('')
    withFile(this.#lastSegment, 'r+', (descriptor) => {
      if (!has('no-truncation') && fs.fstatSync(descriptor).size > Buffer.byteLength(text)) {
        fs.ftruncateSync(descriptor, Buffer.byteLength(text))
        fs.fsyncSync(descriptor)
      }
      if (!has('no-rewrite')) write(descriptor, text)
      if (!has('no-file-sync-in-open')) fs.fsyncSync(descriptor)
    })
  }

  #checkUsable(): void {
    if (this.#error === undefined) return
    if (has(this.#error.syscall === 'fsync' ? 'goes-on-after-failed-sync' : 'goes-on-after-failed-write'))
      return
    throw new Error('an earlier append failed')
  }

  append(entries: readonly string[]): void {
    this.#checkUsable()
    try {
      this.#appendRecord(toRecord(JSON.stringify(entries), this.#records.length))
    } catch (error) {
      this.#error = error as NodeJS.ErrnoException
      if (has('retries-sync') && this.#error.syscall === 'fsync') sync(this.#lastSegment)
      else if (!(has('ignores-failed-write') && this.#error.syscall === 'write')) throw error
    }
  }

  #appendRecord(record: string): void {
    const startsSegment = this.#isSegmentFull
    if (startsSegment) this.#segmentCount += 1
    this.#records.push(record)
    withFile(this.#lastSegment, 'a', (descriptor) => {
      write(descriptor, record)
      if (!has('no-sync-in-append')) fs.fsyncSync(descriptor)
    })
    if (startsSegment && !has('no-sync-after-create')) sync(this.#directory)
  }

  read(): string[] {
    this.#checkUsable()
    return this.#records.flatMap((record) => JSON.parse(jsonOf(record)))
  }

  close(): void {
    if (this.#error !== undefined && !has('writes-in-close-after-error')) return
    withFile(this.#path('count'), 'w', (descriptor) => {
      write(descriptor, `${this.#records.length}`)
      if (!has('no-sync-in-close')) fs.fsyncSync(descriptor)
    })
    fs.renameSync(this.#path('count'), this.#path('clean'))
    sync(this.#directory)
  }
}

export default defineAdapter({
  name: 'log',
  kind: 'log',
  maxValueBytes: 2000,
  syncsOnOpen: true,
  detectsCorruption: true,
  open: (directory) => new Log(directory),
  append: (log, { entries }) => log.append(entries),
  read: (log) => ({ entries: log.read() }),
  close: (log) => log.close(),
})
