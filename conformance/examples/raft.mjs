/**
 * A Raft store that implements the line protocol: holdfast-conformance --command 'node raft.mjs'
 *
 * The term, vote and log share one file. Each change writes a temporary file, syncs it, and renames it over
 * the old one.
 */
import { closeSync, fsyncSync, openSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'

const hello = {
  name: 'Raft storage in Node',
  kind: 'raft',
  calls: ['saveWith', 'truncate', 'purge'],
  isAtomic: true,
  syncsOnOpen: true,
}

const changes = {
  append: (state, { entries }) => ({
    ...state,
    entries: [...state.entries.filter(({ index }) => index < entries[0].index), ...entries],
  }),
  save: (state, { currentTerm, votedFor }) => ({ ...state, currentTerm, votedFor }),
  saveWith: (state, args) => changes.append(changes.save(state, args), args),
  truncate: (state, { from }) => ({ ...state, entries: state.entries.filter(({ index }) => index < from) }),
  purge: (state, { index, term }) => ({
    ...state,
    purgedIndex: index,
    purgedTerm: term,
    entries: state.entries.filter((entry) => entry.index > index),
  }),
}

let path
let state

function open(directory) {
  path = join(directory, 'state.json')
  const initial = { currentTerm: 0, votedFor: null, purgedIndex: 0, purgedTerm: 0, entries: [] }
  state = statSync(path, { throwIfNoEntry: false }) ? JSON.parse(readFileSync(path, 'utf8')) : initial
  // Make the recovered state durable: the previous process may have been killed before syncing its rename.
  write(state)
}

function write(next) {
  const file = openSync(`${path}.new`, 'w')
  writeFileSync(file, JSON.stringify(next))
  fsyncSync(file)
  closeSync(file)
  renameSync(`${path}.new`, path)
  const directory = openSync(dirname(path), 'r')
  fsyncSync(directory)
  closeSync(directory)
  state = next
}

for await (const line of createInterface({ input: process.stdin })) {
  const { call, ...args } = JSON.parse(line)
  if (call === 'open') open(args.directory)
  if (call in changes) write(changes[call](state, args))
  const reply = { hello, read: state }[call] ?? {}
  process.stdout.write(`${JSON.stringify(reply)}\n`)
}
