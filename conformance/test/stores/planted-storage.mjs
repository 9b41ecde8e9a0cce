/**
 * A minimal third-party store of each kind, which rewrites one file on every change. The query selects the
 * kind and an optional planted bug: `?kind=log&bug=no-sync`.
 */
import { closeSync, fsyncSync, openSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { defineAdapter } from '../../dist/index.js'

const query = new URL(import.meta.url).searchParams
const kind = query.get('kind')
const has = (bug) => query.get('bug') === bug

class Store {
  /** The promise of the flush in progress, if any. */
  flushing = undefined

  constructor(directory, initial) {
    this.path = join(directory, 'state.json')
    this.state = statSync(this.path, { throwIfNoEntry: false })
      ? JSON.parse(readFileSync(this.path, 'utf8'))
      : initial
  }

  change(change) {
    this.state = { ...this.state, ...change }
    this.write()
  }

  write() {
    const path = has('in-place') ? this.path : `${this.path}.new`
    writeFileSync(path, JSON.stringify(this.state))
    if (!has('no-sync')) sync(path)
    if (!has('in-place')) renameSync(path, this.path)
    if (!has('no-directory-sync')) sync(dirname(path))
  }

  /** Applies a change and acknowledges it a tick later, imitating group commit. */
  async groupCommit(change) {
    this.state = { ...this.state, ...change }
    if (has('overlap-ack')) return await this.flushLater()
    // Planted bug: a change that arrives during a flush is acknowledged by it without being written.
    if (has('early-ack') && this.flushing !== undefined) return await this.flushing
    this.flushing = setImmediate().then(() => {
      this.flushing = undefined
    })
    this.write()
    await this.flushing
  }

  /** Planted bug: only the first change of a group waits for the flush that writes them all. */
  async flushLater() {
    if (this.flushing !== undefined) return
    this.flushing = setImmediate()
    await this.flushing
    this.flushing = undefined
    this.write()
  }
}

function sync(path) {
  const descriptor = openSync(path, 'r')
  fsyncSync(descriptor)
  closeSync(descriptor)
}

const entriesBefore = (entries, end) => entries.filter(({ index }) => index < end)

const adapters = {
  'key-value': {
    open: (directory) => new Store(directory, { values: {} }),
    set: (store, { key, value }) => store.groupCommit({ values: { ...store.state.values, [key]: value } }),
  },
  log: {
    isAtomic: true,
    open: (directory) => new Store(directory, { entries: [], firstIndex: 0 }),
    append(store, { entries }) {
      if (has('early-ack') || has('overlap-ack'))
        return store.groupCommit({ entries: [...store.state.entries, ...entries] })
      const parts = has('append-in-parts') ? entries.map((entry) => [entry]) : [entries]
      for (const part of parts) store.change({ entries: [...store.state.entries, ...part] })
    },
    truncate(store, { from }) {
      const { entries, firstIndex } = store.state
      store.change({ entries: entries.slice(0, from - firstIndex) })
    },
    trim(store, { upTo }) {
      const { entries, firstIndex } = store.state
      if (has('trim-too-much'))
        store.change({ entries: entries.slice(upTo - firstIndex + 1), firstIndex: upTo + 1 })
      else store.change({ entries: entries.slice(upTo - firstIndex), firstIndex: upTo })
    },
  },
  raft: {
    isAtomic: true,
    open: (directory) => new Store(directory, { currentTerm: 0, votedFor: null, entries: [] }),
    append: (store, { entries }) =>
      store.change({ entries: [...entriesBefore(store.state.entries, entries[0].index), ...entries] }),
    save(store, vote) {
      if (has('32-bit-terms')) store.change({ ...vote, currentTerm: vote.currentTerm % 2 ** 32 })
      else if (has('deferred-vote')) store.state = { ...store.state, ...vote }
      else store.change(vote)
    },
  },
  paxos: {
    isAtomic: true,
    open: (directory) =>
      new Store(directory, { promise: null, acceptedRound: null, decidedIdx: 0, entries: [] }),
    appendEntries: (store, { entries }) => store.change({ entries: [...store.state.entries, ...entries] }),
    appendOnPrefix: (store, { from, entries }) =>
      store.change({ entries: [...store.state.entries.slice(0, from), ...entries] }),
    setPromise(store, { ballot }) {
      if (has('deferred-promise')) store.state = { ...store.state, promise: ballot }
      else store.change({ promise: ballot })
    },
    setAcceptedRound: (store, { ballot }) => store.change({ acceptedRound: ballot }),
    setDecidedIdx: (store, { index }) => store.change({ decidedIdx: index }),
  },
}

/** Planted bug: returns only the newest entries, as if reading from a bounded cache. */
const cached = (state) => ({ ...state, entries: state.entries.slice(-1000) })

export default defineAdapter({
  ...adapters[kind],
  name: 'planted',
  kind,
  read: ({ state }) => (has('small-cache') ? cached(state) : state),
})
