/**
 * A correct store that appends its changes to one file, and compacts that by a rename. It is a key-value store,
 * or with `as-log` a log whose keys are its indexes. The variable BUGS lists bugs.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

export type CompactingBug =
  'as-log' | 'appends-to-stale-file' | 'compacts-rarely' | 'in-background' | 'checksum-of-body'

const bugs = process.env['BUGS']?.split(' ') ?? []
const has = (bug: CompactingBug): boolean => bugs.includes(bug)

/** A key, and its value or `null`. */
type Change = readonly [string, string | null]

/** The few calls that follow every crash write less than this. The larger limit needs the long history. */
const compactionBytes = has('compacts-rarely') ? 600_000 : 60_000
const headerBytes = 8

const checksumOf = (record: Buffer): number =>
  crc32(record.subarray(has('checksum-of-body') ? headerBytes : 4))

/** A record has a checksum, the length of its body, and the body. */
function toRecord(changes: readonly Change[]): Buffer {
  const record = Buffer.concat([Buffer.alloc(headerBytes), Buffer.from(JSON.stringify(changes))])
  record.writeUInt32BE(record.length - headerBytes, 4)
  record.writeUInt32BE(checksumOf(record))
  return record
}

function writeSynced(path: string, flags: string, bytes: Buffer): void {
  withFile(path, flags, (descriptor) => {
    fs.writeFileSync(descriptor, bytes)
    fs.fsyncSync(descriptor)
  })
}

/** Returns the changes in a file, and truncates it at the first bad record. */
function recover(path: string): Change[] {
  const data = fs.readFileSync(path, { flag: 'a+' })
  const records: Change[][] = []
  let size = 0
  while (size + headerBytes <= data.length) {
    const record = data.subarray(size, size + headerBytes + data.readUInt32BE(size + 4))
    if (checksumOf(record) !== record.readUInt32BE()) break
    records.push(JSON.parse(record.toString('utf8', headerBytes)))
    size += record.length
  }
  fs.truncateSync(path, size)
  withFile(path, 'r', fs.fsyncSync)
  return records.flat()
}

class Store {
  readonly values = new Map<string, string>()
  readonly #directory: string
  readonly #path: string
  #writtenBytes = 0
  #timer: NodeJS.Immediate | undefined

  constructor(directory: string) {
    this.#directory = directory
    this.#path = join(directory, 'data')
    this.#apply(recover(this.#path))
    withFile(directory, 'r', fs.fsyncSync)
  }

  get indexes(): number[] {
    return [...this.values.keys()].map(Number).sort((a, b) => a - b)
  }

  #apply(changes: readonly Change[]): void {
    for (const [key, value] of changes)
      if (value === null) this.values.delete(key)
      else this.values.set(key, value)
  }

  change(changes: readonly Change[]): void {
    const record = toRecord(changes)
    writeSynced(this.#path, 'a', record)
    this.#apply(changes)
    this.#writtenBytes += record.length
    if (this.#writtenBytes <= compactionBytes) return
    if (has('in-background')) this.#timer ??= setImmediate(() => this.#compact())
    else this.#compact()
  }

  remove(isRemoved: (index: number) => boolean): void {
    this.change(this.indexes.filter(isRemoved).map((index) => [`${index}`, null]))
  }

  #compact(): void {
    const copy = join(this.#directory, 'copy')
    // Even the faulty store cuts off a torn record, so that only whole records of an older copy can do harm.
    if (has('appends-to-stale-file')) recover(copy)
    writeSynced(copy, has('appends-to-stale-file') ? 'a' : 'w', toRecord([...this.values]))
    fs.renameSync(copy, this.#path)
    withFile(this.#directory, 'r', fs.fsyncSync)
    this.#writtenBytes = 0
    this.#timer = undefined
  }

  close(): void {
    clearImmediate(this.#timer)
  }
}

const shared = {
  name: 'compacting store',
  maxValueBytes: 9000,
  open: (directory: string) => new Store(directory),
  close: (store: Store) => store.close(),
}

export default has('as-log')
  ? defineAdapter({
      ...shared,
      kind: 'log',
      canBeEmptied: false,
      append(store, { entries }) {
        const end = (store.indexes.at(-1) ?? -1) + 1
        store.change(entries.map((entry, at) => [`${end + at}`, entry]))
      },
      truncate: (store, { from }) => store.remove((index) => index >= from),
      trim: (store, { upTo }) => store.remove((index) => index < upTo),
      read: ({ indexes, values }) => ({
        firstIndex: indexes[0] ?? 0,
        entries: indexes.map((index) => values.get(`${index}`) as string),
      }),
    })
  : defineAdapter({
      ...shared,
      kind: 'key-value',
      set: (store, { key, value }) => store.change([[key, value]]),
      delete: (store, { key }) => store.change([[key, null]]),
      read: ({ values }) => ({ values: Object.fromEntries(values) }),
    })
