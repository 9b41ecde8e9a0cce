/**
 * A key-value store with a checksummed journal, which it compacts when it opens and after every `interval` changes.
 * A query such as `?bug=compact-in-place` plants a bug, and may be repeated.
 */
import { randomInt } from 'node:crypto'
import fs from 'node:fs'
import { crc32, deflateSync, inflateSync } from 'node:zlib'
import { defineAdapter } from '../../dist/index.js'

const has = (bug) => new URL(import.meta.url).searchParams.getAll('bug').includes(bug)
const frame = (text) => `${crc32(text)} ${text}\n`
const encode = (changes) => frame(deflateSync(JSON.stringify(changes), { level: 1 }).toString('base64'))
const interval = Number(new URL(import.meta.url).searchParams.get('interval') ?? 700)
const bufferBytes = 32_768

function sync(path) {
  const descriptor = fs.openSync(path, 'r')
  fs.fsyncSync(descriptor)
  fs.closeSync(descriptor)
}

class Journal {
  values = new Map()
  count = 0

  constructor(directory) {
    this.directory = directory
    this.path = `${directory}/journal`
    for (const line of fs.readFileSync(this.path, { encoding: 'utf8', flag: 'a+' }).split('\n')) {
      const text = line.slice(line.indexOf(' ') + 1)
      if (has('rejects-torn-tail') && line !== '' && `${line}\n` !== frame(text))
        throw new Error('torn record')
      if (`${line}\n` !== frame(text)) break
      for (const change of JSON.parse(inflateSync(Buffer.from(text, 'base64')))) this.#apply(change)
    }
    if (has('open-drops-key') && this.values.size > 3) this.values.delete('k2')
    // Chance stands for the seed of a hash table. The more keys there are, the more of them collide.
    if (has('open-drops-any-key') && this.values.size > 20 && Math.random() < this.values.size / 1000)
      this.values.delete([...this.values.keys()][this.values.size > 1500 ? randomInt(1500) : 10])
    for (const path of this.#indexes().filter(fs.existsSync)) JSON.parse(fs.readFileSync(path, 'utf8'))
    const copy = `${directory}/copy`
    if (has('unsynced-copy') && fs.existsSync(`${directory}/needs-copy`)) fs.readFileSync(copy)
    this.#compact(() => false)
  }

  #indexes() {
    return has('close-without-sync') ? ['keys', 'sizes'].map((name) => `${this.directory}/${name}`) : []
  }

  close() {
    for (const path of this.#indexes()) {
      fs.writeFileSync(`${path}.new`, '{}')
      fs.renameSync(`${path}.new`, path)
    }
    fs.closeSync(this.file)
  }

  #apply([key, value]) {
    if (value === undefined) this.values.delete(key)
    else this.values.set(key, value)
  }

  #compact(hasBug) {
    const path = hasBug('compact-in-place') ? this.path : `${this.path}.new`
    try {
      fs.writeFileSync(path, encode([...this.values].slice(hasBug('compact-drops-keys') ? -1024 : 0)))
    } catch (error) {
      if (!hasBug('compact-ignores-error')) throw error
    }
    if (!hasBug('compact-without-sync')) sync(path)
    fs.renameSync(path, this.path)
    if (!hasBug('compact-without-directory-sync')) sync(this.directory)
    if (this.file !== undefined) fs.closeSync(this.file)
    this.file = fs.openSync(this.path, 'a')
  }

  write(call, change) {
    if (this.isPoisoned) throw new Error('reopen the store')
    if (has('rejects-long-keys') && change[0].length > 1) throw new Error('the key is too long')
    const record = encode([change])
    for (let at = 0; at < record.length; at += bufferBytes) {
      // Planted bug, as in fjall-rs/fjall#308: only a failure of the final flush poisons the store.
      this.isPoisoned = !has('continue-after-spill') || at + bufferBytes >= record.length
      fs[has('ignores-short-write') ? 'writeSync' : 'writeFileSync'](
        this.file,
        record.slice(at, at + bufferBytes),
      )
    }
    const isLarge = change[1]?.length > 140_000
    try {
      if (!has(`lazy-${call}`) && !(has('lazy-large') && isLarge)) fs.fsyncSync(this.file)
    } catch (error) {
      if (!has(`${call}-ignores-error`) && !(has('large-ignores-error') && isLarge)) throw error
    }
    this.#apply(change)
    if (has('debug-log')) fs.appendFileSync(`${this.directory}/debug`, `${call}\n`)
    // Stands for a database file, whose changes are also in the journal until the first checkpoint.
    if (has('unsynced-copy')) fs.appendFileSync(`${this.directory}/copy`, record)
    if (has('unsynced-copy') && this.count === interval) fs.writeFileSync(`${this.directory}/needs-copy`, '')
    if (++this.count % interval === 0) this.#compact(has)
    this.isPoisoned = false
  }
}

export default defineAdapter({
  name: 'journal',
  kind: 'key-value',
  maxValueBytes: 200_000,
  open: (directory) => new Journal(directory),
  close: (journal) => journal.close(),
  set: (journal, { key, value }) => journal.write('set', [key, value]),
  delete: (journal, { key }) => journal.write('delete', [key]),
  read: ({ values }) => ({ values: Object.fromEntries(values) }),
})
