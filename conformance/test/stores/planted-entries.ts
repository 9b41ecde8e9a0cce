/**
 * A store of any kind that has entries. It replaces one file on every change, and appends one entry at a time. A query
 * such as `?kind=raft&with=lazy-trim` selects the kind, and plants a bug or a habit. `with` may be repeated.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

const query = new URL(import.meta.url).searchParams
const kind = query.get('kind') as 'log' | 'raft' | 'paxos'
const has = (feature: string): boolean => query.getAll('with').includes(feature)

interface State {
  readonly firstIndex: number
  readonly entries: readonly unknown[]
  readonly isInBatch?: boolean
}

const sync = (path: string): void => withFile(path, 'r', fs.fsyncSync)

const trimmed = (state: State, upTo: number): State => ({
  ...state,
  firstIndex: Math.max(upTo, state.firstIndex),
  entries: state.entries.slice(Math.max(0, upTo - state.firstIndex)),
})

class Store {
  readonly #directory: string
  #state: State = { firstIndex: kind === 'raft' ? 1 : 0, entries: [] }
  #trimmedTo = 0
  #hasFailed = false
  readonly #skipsWrites: boolean

  constructor(directory: string) {
    this.#directory = directory
    sync(directory)
    if (fs.readdirSync(directory).includes('state'))
      this.#state = JSON.parse(fs.readFileSync(join(directory, 'state'), 'utf8'))
    this.#skipsWrites = has('fragile-batch') && this.#state.isInBatch === true
  }

  get #end(): number {
    return this.#state.firstIndex + this.#state.entries.length
  }

  save(change: object): void {
    this.read()
    const path = join(this.#directory, 'state')
    this.#state = { ...this.#state, ...change }
    if (this.#skipsWrites) return
    this.#hasFailed = true
    fs.writeFileSync(`${path}.new`, Buffer.from(JSON.stringify(this.#state)))
    sync(`${path}.new`)
    fs.renameSync(`${path}.new`, path)
    if (!has('no-directory-sync')) sync(this.#directory)
    this.#hasFailed = false
  }

  write(entries: readonly unknown[], from = this.#end): void {
    if (from < this.#end) this.save({ entries: this.#state.entries.slice(0, from - this.#state.firstIndex) })
    for (const [at, entry] of entries.entries())
      this.save({ entries: [...this.#state.entries, entry], isInBatch: at < entries.length - 1 })
  }

  trim(upTo: number): void {
    if (!has('lazy-trim')) this.save(trimmed(this.#state, upTo))
    this.#trimmedTo = upTo
  }

  read(): State {
    if (this.#hasFailed) throw new Error('an earlier write failed')
    return trimmed(this.#state, this.#trimmedTo)
  }

  close(): void {
    if (has('lossy-close') && this.#state.entries.length % 4 === 3) this.write([], this.#end - 1)
  }
}

interface Params {
  readonly entries: readonly { readonly index?: number }[]
  readonly from: number
  readonly upTo: number
  readonly index: number
  readonly ballot: unknown
}

const methods: Record<typeof kind, Record<string, (store: Store, params: Params) => void>> = {
  log: {
    append: (store, { entries }) => store.write(entries),
    truncate: (store, { from }) => store.write([], from),
  },
  raft: {
    append: (store, { entries }) => store.write(entries, entries[0]?.index),
    truncate: (store, { from }) => store.write([], from),
    save: (store, vote) => store.save(vote),
  },
  paxos: {
    appendEntries: (store, { entries }) => store.write(entries),
    appendOnPrefix: (store, { from, entries }) => store.write(entries, from),
    setPromise: (store, { ballot }) => store.save({ promise: ballot }),
    setAcceptedRound: (store, { ballot }) => store.save({ acceptedRound: ballot }),
    setDecidedIdx: (store, { index }) => store.save({ decidedIdx: index }),
  },
}

export default defineAdapter({
  ...methods[kind],
  name: 'entries',
  kind,
  maxValueBytes: 100,
  trimIsHint: has('hint'),
  open: (directory: string) => new Store(directory),
  trim: (store: Store, { upTo }: Params) => store.trim(upTo),
  read: (store: Store) => store.read(),
  close: (store: Store) => store.close(),
} as never)
