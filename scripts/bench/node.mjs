// Measures a put on a single node until it is durable, committed and applied. Compares it with the bare log
// and with SQLite.
import { execFileSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { createHistogram, monitorEventLoopDelay } from 'node:perf_hooks'
import { setImmediate as yieldToEventLoop } from 'node:timers/promises'
import { openLog } from '../../dist/src/api/holdfast.js'
import { encodeCommand, FileStateMachine, LmdbStateMachine } from '../../dist/src/kv/index.js'
import { RaftStorage } from '../../dist/src/raft/index.js'
import { openFloor } from './floor.mjs'
import { openSoleLeader } from './sole-leader.mjs'
import { quantileOf } from './statistics.mjs'

const keys = 100_000
const valueBytes = 100
/**
 * Formats the key as a BigInt, because V8 caches the strings of plain numbers, and garbage collection of that
 * cache would distort the results.
 */
const encodeKey = (number) => Buffer.from(`key-${BigInt((number * 7919) % keys)}`)
const putCommand = (number) => ({
  kind: 'put',
  key: encodeKey(number),
  value: Buffer.alloc(valueBytes, number),
})
const encodePut = (number) => encodeCommand(putCommand(number))

/** Batches the items that arrive during a save into the next save, as a consensus engine does. */
function batched(save) {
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
  return (item) => {
    waiting.push(item)
    if (!isSaving) void work()
  }
}

function nodeWith(Machine) {
  return async (directory) => {
    const raft = RaftStorage.open(join(directory, 'raft'), { create: true })
    const replica = await openSoleLeader(raft, {
      machine: new Machine(join(directory, 'state')),
      // Save a single put synchronously, because waking a worker thread costs as much as the write.
      shouldBlock: ([{ data }]) => data.length < 2 * valueBytes,
    })
    return {
      put: (number) => replica.propose(putCommand(number)),
      close: () => replica.close().finally(() => raft.close()),
    }
  }
}

/**
 * Each contender's `put(number)` resolves when it is safe to reply, with `undefined` or a result with `ok`.
 */
const contenders = {
  'node on files': nodeWith(FileStateMachine),
  'node on LMDB': nodeWith(LmdbStateMachine),

  async 'log only'(directory) {
    const log = openLog(directory, { create: true })
    const append = batched(async (calls) => {
      const ops = [{ kind: 'append', entries: calls.map(({ entry }) => entry) }]
      if (calls.length === 1) log.writeSync(ops)
      else await log.write(ops)
      for (const { done } of calls) done()
    })
    const put = (number) => new Promise((done) => append({ entry: encodePut(number), done }))
    return { put, close: () => log.close() }
  },

  async 'SQLite FULL, one transaction per put'(directory) {
    const { default: Sqlite } = await import('better-sqlite3')
    const database = new Sqlite(join(directory, 'sqlite.db'))
    database.pragma('journal_mode = WAL')
    database.pragma('synchronous = FULL')
    database.exec('CREATE TABLE kv (key BLOB PRIMARY KEY, value BLOB) WITHOUT ROWID')
    const insert = database.prepare('INSERT OR REPLACE INTO kv VALUES (?, ?)')
    const run = batched(async (calls) => {
      for (const { number, done } of calls) {
        insert.run(encodeKey(number), Buffer.alloc(valueBytes, number))
        done()
        await yieldToEventLoop()
      }
    })
    return { put: (number) => new Promise((done) => run({ number, done })), close: () => database.close() }
  },
}

function assertSucceeded(result) {
  if (result?.ok === false) throw new Error(`A put failed with ${result.code}`)
}

/** Measures single-client latency. Interleaves the contenders, so that disk speed affects them equally. */
async function oneClient(opened, floor, rounds) {
  const all = [{ name: 'floor', put: () => floor.writeSync(encodePut(0)) }, ...opened]
  const samples = all.map(() => [])
  // Vary the value, because SQLite skips writes that change nothing.
  let number = 0
  // Negative rounds are warm-up.
  for (let round = -rounds / 2; round < rounds; round++) {
    for (const [at, { put }] of all.entries()) {
      for (let count = 0; count < 20; count++) {
        const startedAt = performance.now()
        assertSucceeded(await put(number++))
        if (round >= 0) samples[at].push(performance.now() - startedAt)
        await yieldToEventLoop()
      }
    }
  }
  const median = quantileOf(samples[0], 0.5)
  return all.map(({ name }, at) => {
    const [p50, p99] = [0.5, 0.99].map((fraction) => quantileOf(samples[at], fraction))
    return { name, clients: 1, perSecond: 1000 / p50, p50, p99, floorRatio: p50 / median }
  })
}

async function manyClients({ name, put }, clients, seconds) {
  // Latencies in microseconds. An array of millions of samples would block the event loop as it grew.
  const times = createHistogram()
  let number = 0
  const callUntil = async (end) => {
    for (let startedAt = performance.now(); startedAt < end; startedAt = performance.now()) {
      assertSucceeded(await put(number++))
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
  // The monitor measures the interval between samples, so subtract its 1 ms resolution.
  return { name, clients, perSecond, p50, p99, blockedMs: delay.max / 1e6 - 1 }
}

/** Prints results for 100-byte puts with 1, 64 and 1,000 clients. */
export async function benchNode(root, { rounds, seconds, print }) {
  // SQLite is not a dependency of the project.
  execFileSync('npm', [
    'install',
    '--prefix',
    import.meta.dirname,
    '--no-audit',
    '--no-fund',
    '--no-package-lock',
  ])
  const opened = []
  for (const [name, open] of Object.entries(contenders)) {
    const directory = join(root, `node-${opened.length}`)
    mkdirSync(directory)
    opened.push({ name, ...(await open(directory)) })
  }
  const floor = openFloor(root)
  const rows = await oneClient(opened, floor, rounds)
  floor.close()
  for (const clients of [64, 1000])
    for (const contender of opened) rows.push(await manyClients(contender, clients, seconds))
  for (const { close } of opened) await close()
  print(
    '| clients | | puts/s | p50 | p99 | p50 / one flush | max event loop delay |\n| --- | --- | --- | --- | --- | --- | --- |',
  )
  for (const { name, clients, perSecond, p50, p99, floorRatio, blockedMs } of rows) {
    const cells = [
      clients,
      name,
      Math.round(perSecond).toLocaleString('en'),
      `${p50.toFixed(2)} ms`,
      `${p99.toFixed(2)} ms`,
    ]
    print(
      `| ${[...cells, floorRatio?.toFixed(2) ?? '', blockedMs === undefined ? '' : `${blockedMs.toFixed(1)} ms`].join(' | ')} |`,
    )
  }
  print(
    '\nTargets: 1.30 times one flush with 1 client; 50,000 puts/s with 1,000 clients at 3,000 flushes/s; 10 ms event loop delay.',
  )
}
