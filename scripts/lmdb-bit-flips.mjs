// Measures what happens when one bit flips in the data file of an LmdbStateMachine, including in LMDB's own page
// structure, which has no checksums. A child process opens each damaged copy, reads it, takes a snapshot and
// writes to it. The results are in docs/reference/kv.md.
//
// Usage, after `npm run build`: node scripts/lmdb-bit-flips.mjs [FLIPS [SEED]]
import { fork } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createRandom } from '../dist/failpoints/index.js'
import { CorruptionError } from '../dist/src/base/index.js'
import { LmdbStateMachine } from '../dist/src/kv/index.js'

const dataFile = join('gen-00000001', 'data.mdb')
const hangMs = 10_000
const outcomes = {
  harmless: 'Harmless',
  detected: 'Detected, and no wrong answer',
  crashed: 'The process crashes or hangs',
  snapshot: 'Wrong answer, detected by a snapshot',
  undetected: 'Wrong answer, undetected',
  other: 'Another error',
}
const keys = Array.from({ length: 600 }, (_, at) => Buffer.from(`key/${(at * 7919) % 10_000}`))

/** Most values have 100 bytes, a few need overflow pages, and every fourth key has a TTL. */
function putCommand(key, at, round) {
  const value = Buffer.alloc(at % 200 === 0 ? 5000 : 100, `${at} ${round} `)
  return { kind: 'put', key, value, ...(at % 4 === 0 && { ttlMs: 1000 + at }) }
}

/** Writes in several transactions, so that the file has free pages and old copies of rows. */
async function createStore(directory) {
  const store = new LmdbStateMachine(directory, { create: true })
  await store.start()
  for (const [round, step] of [1, 50, 70].entries()) {
    const commands = keys.map((key, at) => putCommand(key, at, round)).filter((_, at) => at % step === 0)
    await store.execute(commands, { time: 0 })
    await store.flush()
  }
  await store.close()
}

/** Returns each answer as a string, or `corrupt`. The last one is that of the final snapshot. */
async function examine(directory) {
  const store = new LmdbStateMachine(directory)
  const format = ({ value, ...rest }) => [Buffer.from(value).toString('latin1'), rest]
  const scan = (reverse) =>
    store.scan({ limit: 10_000, reverse }).items.map(([key, read]) => [String(key), format(read)])
  const gets = keys.map((key) => () => [store.get(key)].filter(Boolean).map(format))
  const snapshot = async () => (await store.digest({ deep: true })).sha256
  const writes = keys.map((key, at) => putCommand(key, at, 3)).filter((_, at) => at % 30 === 1)
  const questions = [
    () => store.start().then(() => store.applied()),
    ...gets,
    () => scan(false),
    () => scan(true),
    () => [store.size(), store.nextDeadline()],
    snapshot,
    () => store.execute(writes, { time: 1300 }),
    () => store.flush(),
    () => [store.size(), store.nextDeadline()],
    snapshot,
  ]
  const answers = []
  for (const question of questions) {
    try {
      answers.push(JSON.stringify(await question()))
    } catch (error) {
      answers.push(error instanceof CorruptionError ? 'corrupt' : `error: ${error.message}`)
      if (store.state !== 'running') break
    }
  }
  await store.close()
  return answers
}

function classify(answers, expected) {
  if (answers === undefined) return 'crashed'
  const differing = answers.filter((answer, at) => answer !== expected[at])
  const errors = differing.filter((answer) => answer === 'corrupt' || answer.startsWith('error'))
  const snapshots = [answers[expected.length - 5], answers[expected.length - 1]]
  if (errors.length < differing.length) return snapshots.includes('corrupt') ? 'snapshot' : 'undetected'
  if (errors.length === 0) return 'harmless'
  return errors[0] === 'corrupt' ? 'detected' : 'other'
}

/** Runs `examine` in a child process, which is reused until it crashes. */
class Examiner {
  #child

  /** Resolves to `undefined` if the child crashes or hangs. */
  examine(directory) {
    this.#child ??= fork(fileURLToPath(import.meta.url), { stdio: ['ignore', 'ignore', 'ignore', 'ipc'] })
    const child = this.#child
    const timer = setTimeout(() => child.kill('SIGKILL'), hangMs)
    return new Promise((resolve) => {
      child.once('message', resolve).send(directory, () => undefined)
      child.removeAllListeners('exit').once('exit', () => {
        if (this.#child === child) this.#child = undefined
        resolve(undefined)
      })
    }).finally(() => clearTimeout(timer))
  }

  stop() {
    this.#child?.kill('SIGKILL')
    this.#child = undefined
  }
}

/** Returns the offsets of all bytes of written pages, and of those that only LMDB interprets. */
function findOffsets(file) {
  const pageBytes = file.readUInt32LE(48)
  const anywhere = []
  const structure = []
  const add = (list, from, bytes) => list.push(...Array.from({ length: bytes }, (_, at) => from + at))
  for (let page = 0; page < file.length; page += pageBytes) {
    if (file.subarray(page, page + pageBytes).every((byte) => byte === 0)) continue
    add(anywhere, page, pageBytes)
    // Only the first page of a large value has a header, which starts with the page number.
    if (file.readBigUInt64LE(page) !== BigInt(page / pageBytes)) continue
    const isMeta = page < 2 * pageBytes
    add(structure, page, isMeta ? 160 : 24)
    const isBranchOrLeaf = (file.readUInt16LE(page + 18) & 3) !== 0
    if (!isBranchOrLeaf) continue
    for (let slot = page + 24; slot < page + 24 + file.readUInt16LE(page + 20); slot += 2) {
      add(structure, slot, 2)
      add(structure, page + 24 + file.readUInt16LE(slot), 8)
    }
  }
  return { anywhere, structure }
}

async function measure(root, flips, seed) {
  const [original, copy] = [join(root, 'original'), join(root, 'copy')]
  await createStore(original)
  const intact = readFileSync(join(original, dataFile))
  const examiner = new Examiner()
  const examineCopy = (file) => {
    rmSync(copy, { recursive: true, force: true })
    cpSync(original, copy, { recursive: true })
    writeFileSync(join(copy, dataFile), file)
    return examiner.examine(copy)
  }
  const expected = await examineCopy(intact)
  const random = createRandom(seed, 'flips')
  const table = Object.fromEntries(Object.values(outcomes).map((label) => [label, {}]))
  for (const [place, offsets] of Object.entries(findOffsets(intact))) {
    for (const row of Object.values(table)) row[place] = 0
    for (let flip = 0; flip < flips; flip++) {
      const [offset, bit] = [offsets[Math.floor(random() * offsets.length)], Math.floor(random() * 8)]
      const damaged = Buffer.from(intact)
      damaged[offset] ^= 1 << bit
      const answers = await examineCopy(damaged)
      const outcome = classify(answers, expected)
      table[outcomes[outcome]][place] += 1
      if (outcome === 'harmless' || outcome === 'detected') continue
      const error = answers?.find((answer) => answer.startsWith('error')) ?? ''
      process.stdout.write(`${outcome}: bit ${bit} at offset ${offset} ${error}\n`)
      // The child's memory may be damaged.
      examiner.stop()
    }
    process.stdout.write(`${place}: ${offsets.length} bytes\n`)
  }
  examiner.stop()
  for (const [label, { anywhere, structure }] of Object.entries(table))
    process.stdout.write(`| ${label} | ${anywhere} | ${structure} |\n`)
}

if (process.send === undefined) {
  const [flips = 200, seed = 1] = process.argv.slice(2).map(Number)
  const root = mkdtempSync(join(tmpdir(), 'holdfast-'))
  await measure(root, flips, seed).finally(() => rmSync(root, { recursive: true }))
} else process.on('message', async (directory) => process.send(await examine(directory)))
