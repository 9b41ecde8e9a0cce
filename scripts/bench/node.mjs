// A whole node, from a client's put to its answer: on disk, committed, applied. Beside it the log alone, and SQLite.
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { createHistogram, monitorEventLoopDelay } from 'node:perf_hooks'
import { setImmediate as turn } from 'node:timers/promises'
import { openLog } from '../../dist/src/index.js'
import {
  encodeCommand,
  FileStateMachine,
  LmdbStateMachine,
  Replica,
  raftReplicatedLog,
} from '../../dist/src/kv/index.js'
import { RaftStorage } from '../../dist/src/raft/index.js'
import { installPeers, peers } from './peers.mjs'
import { quantileOf } from './statistics.mjs'

const keys = 100_000
const valueBytes = 100
const term = 1
/** By way of a BigInt: V8 caches the strings of plain numbers, and collecting that cache would be measured as the node's work. */
const keyOf = (number) => Buffer.from(`key-${BigInt((number * 7919) % keys)}`)
const commandOf = (number) =>
  encodeCommand({ command: { kind: 'put', key: keyOf(number), value: Buffer.alloc(valueBytes, number) } })

/** As an engine does it: what came while others were being saved is saved together. */
function together(save) {
  let waiting = []
  let isSaving = false
  const work = async () => {
    isSaving = true
    await undefined
    while (waiting.length > 0) {
      const batch = waiting
      waiting = []
      await save(batch)
    }
    isSaving = false
  }
  return (one) => {
    waiting.push(one)
    if (!isSaving) void work()
  }
}

function nodeWith(Machine) {
  return async (directory) => {
    const raft = RaftStorage.open(join(directory, 'raft'), { create: true })
    const machine = new Machine(join(directory, 'state'), { create: true, snapshots: raft.snapshots })
    const replica = await Replica.open(raftReplicatedLog(raft), machine)
    raft.hardState.save({ currentTerm: term, votedFor: 1 })
    let { lastIndex } = raft.log
    const append = together(async (entries) => {
      // To wake another thread takes as long as to write one entry.
      if (entries.length === 1) raft.saveSync({ entries })
      else await raft.save({ entries })
      replica.committed(entries.at(-1).index)
    })
    const put = (number) => {
      const entry = { index: ++lastIndex, term, kind: 'command', data: commandOf(number) }
      append(entry)
      return replica.result(entry)
    }
    return { put, close: () => replica.close() }
  }
}

/** Each has `put(number)`, which resolves when the client may be answered: to nothing, or to a result with `ok`. */
const contenders = {
  'node on files': nodeWith(FileStateMachine),
  'node on LMDB': nodeWith(LmdbStateMachine),

  async 'the log alone'(directory) {
    const log = openLog(directory, { create: true })
    const append = together(async (calls) => {
      const ops = [{ kind: 'append', entries: calls.map(({ entry }) => entry) }]
      if (calls.length === 1) log.commit(ops)
      else await log.write(ops)
      for (const { done } of calls) done()
    })
    const put = (number) => new Promise((done) => append({ entry: commandOf(number), done }))
    return { put, close: () => log.close() }
  },

  async 'SQLite FULL, a transaction a put'(directory) {
    const { default: Sqlite } = await import('better-sqlite3')
    const database = new Sqlite(join(directory, 'sqlite.db'))
    database.pragma('journal_mode = WAL')
    database.pragma('synchronous = FULL')
    database.exec('CREATE TABLE kv (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID')
    const insert = database.prepare('INSERT OR REPLACE INTO kv VALUES (?, ?)')
    const run = together(async (calls) => {
      for (const { number, done } of calls) {
        insert.run(keyOf(number), Buffer.alloc(valueBytes, number))
        done()
        await turn()
      }
    })
    return { put: (number) => new Promise((done) => run({ number, done })), close: () => database.close() }
  },
}

/** `result`: what a put has resolved to. */
function assertDone(result) {
  if (result?.ok === false) throw new Error(`A put has the result ${result.code}`)
}

/** Some puts each by turns, so that the disk is as fast for one as for the next. */
async function oneClient(opened, floor, rounds) {
  const all = [{ name: 'floor', put: () => floor.commit([commandOf(0)]) }, ...opened]
  const samples = all.map(() => [])
  // Another value each time: SQLite writes nothing where it is the same.
  let number = 0
  // Half as many again come first: code that has just begun to run is slow.
  for (let round = -rounds / 2; round < rounds; round++) {
    for (const [at, { put }] of all.entries()) {
      for (let count = 0; count < 20; count++) {
        const startedAt = performance.now()
        assertDone(await put(number++))
        if (round >= 0) samples[at].push(performance.now() - startedAt)
        await turn()
      }
    }
  }
  const median = quantileOf(samples[0], 0.5)
  return all.map(({ name }, at) => {
    const [p50, p99] = [0.5, 0.99].map((part) => quantileOf(samples[at], part))
    return { name, clients: 1, perSecond: 1000 / p50, p50, p99, toFloor: p50 / median }
  })
}

async function manyClients({ name, put }, clients, seconds) {
  // In microseconds. An array of millions would hold the event loop each time it grows.
  const times = createHistogram()
  let number = 0
  const callUntil = async (end) => {
    for (let startedAt = performance.now(); startedAt < end; startedAt = performance.now()) {
      assertDone(await put(number++))
      times.record(Math.ceil((performance.now() - startedAt) * 1000))
    }
  }
  const callFor = (ms) => {
    const end = performance.now() + ms
    return Promise.all(Array.from({ length: clients }, () => callUntil(end)))
  }
  await callFor(1500)
  times.reset()
  const delay = monitorEventLoopDelay({ resolution: 1 })
  delay.enable()
  const startedAt = performance.now()
  await callFor(seconds * 1000)
  const perSecond = (times.count / (performance.now() - startedAt)) * 1000
  delay.disable()
  const [p50, p99] = [50, 99].map((percent) => times.percentile(percent) / 1000)
  // What is measured is the time from one beat to the next. They are a millisecond apart where nothing holds up the loop.
  return { name, clients, perSecond, p50, p99, heldMs: delay.max / 1e6 - 1 }
}

/** Prints a table of puts of 100 bytes by 1, 64 and 1,000 clients. */
export async function benchNode(home, { rounds, seconds, print }) {
  installPeers()
  const opened = []
  for (const [name, open] of Object.entries(contenders)) {
    const directory = join(home, `node-${opened.length}`)
    mkdirSync(directory)
    opened.push({ name, ...(await open(directory)) })
  }
  const floor = peers.floor(home)
  const rows = await oneClient(opened, floor, rounds)
  floor.close()
  for (const clients of [64, 1000])
    for (const one of opened) rows.push(await manyClients(one, clients, seconds))
  for (const { close } of opened) await close()
  print(
    '| clients | | puts a second | p50 | p99 | p50 to one flush | event loop held |\n| --- | --- | --- | --- | --- | --- | --- |',
  )
  for (const { name, clients, perSecond, p50, p99, toFloor, heldMs } of rows) {
    const cells = [
      clients,
      name,
      Math.round(perSecond).toLocaleString('en'),
      `${p50.toFixed(2)} ms`,
      `${p99.toFixed(2)} ms`,
    ]
    print(
      `| ${[...cells, toFloor?.toFixed(2) ?? '', heldMs === undefined ? '' : `${heldMs.toFixed(1)} ms`].join(' | ')} |`,
    )
  }
  print(
    '\nTargets: 1 client 1.30 times one flush; 1,000 clients 50,000 puts a second where a disk does 3,000 flushes; 10 ms.',
  )
}
