/**
 * Runs one load on real files, and prints the readings of each round. It has a process of its own, so that the heap
 * and the descriptors are those of the store. It uses only the public API, and needs Linux.
 */
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { type LogOp, type LogStore, openLog, openSharedLog, removeSharedLog, SharedJournal } from 'holdfast'
import { LmdbEnvironment, openLmdbLogIn, removeLmdbLog } from 'holdfast/lmdb'
import type { Habit, Reading, Shape } from './shape.ts'

const [KiB, MiB] = [2 ** 10, 2 ** 20]
const [directory = '', json = ''] = process.argv.slice(2)
const shape: Shape = JSON.parse(json)
const { backend } = shape
const yields = shape.calls === 'asynchronous'
/** A load that never yields has fewer and longer rounds, so that a leak for each segment adds up. */
const rounds = yields ? 4 : 2
/** A round ends after this many commits, entries or bytes. */
const perRound =
  backend === 'lmdb'
    ? { commits: 8000, entries: 30_000, bytes: 24 * MiB }
    : { commits: 40_000, entries: 200_000, bytes: (yields ? 24 : 128) * MiB }
const payload = Buffer.alloc(MiB, 1)

interface Group {
  readonly name: string
  readonly log: LogStore
  readonly habit: Habit
}

interface Holdings {
  readonly descriptors: number
  readonly diskBytes: number
}

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')
const countDescriptors = (): number => readdirSync('/proc/self/fd').length

async function measureMemory(): Promise<NodeJS.MemoryUsage> {
  // Buffers are freed after the collection that finds them unused.
  for (let pass = 0; pass < 3; pass++) await setImmediate(collectGarbage())
  return process.memoryUsage()
}

/** The reads and writes of this thread so far. Those of the thread pool do not block the event loop. */
function countBlockingCalls(): number {
  const counters = readFileSync('/proc/thread-self/io', 'latin1').matchAll(/^sysc[rw]: (\d+)/gm)
  return sum(Array.from(counters, ([, count]) => Number(count)))
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0)
}

function fileSizes(prefix = ''): number[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => basename(path).startsWith(prefix))
    .map((path) => statSync(join(directory, path), { throwIfNoEntry: false })?.size ?? 0)
}

const measureHoldings = (): Holdings => ({ descriptors: countDescriptors(), diskBytes: sum(fileSizes()) })

// Create the pipe's descriptors before they are counted.
process.stdout.write('')
const before = { ...(await measureMemory()), descriptors: countDescriptors() }
let unreportedCommits = 0
const options = { create: true, observer: { onOperation: () => void unreportedCommits-- } }
const journal = backend === 'shared' ? SharedJournal.open(directory, { create: true }) : undefined
const environment = backend === 'lmdb' ? LmdbEnvironment.open(directory, { create: true }) : undefined

function open(name: string): LogStore {
  if (journal) return openSharedLog(journal, name, options)
  return environment ? openLmdbLogIn(environment, name, options) : openLog(join(directory, name), options)
}

function remove({ name, log }: Group): void {
  log.close()
  if (journal) removeSharedLog(journal, name)
  else if (environment) removeLmdbLog(environment, name)
  else rmSync(join(directory, name), { recursive: true, maxRetries: 5 })
}

const groups: Group[] = []
let created = 0
function addGroups(count: number): void {
  for (const end = created + count; created < end; created++)
    groups.push({
      name: `${created}`,
      log: open(`${created}`),
      habit: created % 20 === 0 ? shape.few : shape.most,
    })
}

function stage(log: LogStore, ops: readonly LogOp[]): void {
  log.stage(ops)
  unreportedCommits += 1
}

const append = (count: number, bytes: number): LogOp => ({
  kind: 'append',
  entries: Array(count).fill(payload.subarray(0, bytes)),
})
const voteBytes = ({ entriesPerCommit, entryBytes }: Habit): number =>
  entriesPerCommit === 0 ? Math.min(entryBytes, 3000) : 0
const vote = ({ habit }: Group): LogOp => ({
  kind: 'setMeta',
  key: 'vote',
  value: payload.subarray(0, voteBytes(habit)),
})
const trim = ({ log, habit }: Group): LogOp => ({
  kind: 'trim',
  upTo: Math.max(0, log.nextIndex - habit.keptEntries),
})

/** The size of a log's data and the number of its records, as the docs say to estimate them. */
function estimate({ log, habit: { entriesPerCommit, entryBytes, valueBytes } }: Group) {
  const entries = log.nextIndex - log.firstIndex
  const commits = Math.ceil(entries / Math.max(1, entriesPerCommit))
  const overheadBytes = environment ? 32 * entries : 4 * entries + 100 * commits + 16 * KiB
  const entriesPerRecord = Math.max(1, Math.floor((16 * KiB) / (entryBytes + 4)))
  return {
    bytes: entries * entryBytes + overheadBytes + valueBytes,
    records: commits * Math.ceil(entriesPerCommit / entriesPerRecord),
  }
}

const peak = { bytes: 0, logs: 0, smallValueBytes: 0 }

/** @param stagedBytes The entries since the last flush. They count as live, because their trim is not durable. */
async function flush(stagedBytes: number, isBlocking = false): Promise<void> {
  peak.bytes = Math.max(peak.bytes, stagedBytes + sum(groups.map((group) => estimate(group).bytes)))
  peak.logs = Math.max(peak.logs, groups.length + 1)
  const smallValues = groups
    .flatMap(({ habit }) => [habit.valueBytes, voteBytes(habit)])
    .filter((bytes) => bytes <= 4 * KiB)
  peak.smallValueBytes = Math.max(peak.smallValueBytes, sum(smallValues))
  const flushing = shape.flusher === 'one' && backend !== 'journal' ? groups.slice(0, 1) : groups
  await Promise.all(flushing.map(({ log }) => (isBlocking ? log.flushSync() : log.flush())))
}

/** Returns what the store holds after the last turn, before the event loop can release anything. */
async function runTurns(): Promise<Holdings> {
  let inFlight: Promise<void> | undefined
  if (shape.calls === 'overtaking') {
    stage(probe, [append(1, 1)])
    inFlight = probe.flush()
    await setImmediate()
  }
  const left = { ...perRound }
  for (let turn = 0; turn < 1000 && Math.min(...Object.values(left)) > 0; turn++) {
    const bytesBefore = left.bytes
    for (const group of groups) {
      const { commitsPerTurn, entriesPerCommit, entryBytes, trims } = group.habit
      for (let commit = 0; commit < commitsPerTurn; commit++) {
        const op = entriesPerCommit === 0 ? vote(group) : append(entriesPerCommit, entryBytes)
        stage(group.log, [op, ...(trims === 'commit' ? [trim(group)] : [])])
        left.commits -= 1
        left.entries -= entriesPerCommit
        left.bytes -= entriesPerCommit * entryBytes + voteBytes(group.habit)
      }
    }
    await flush(bytesBefore - left.bytes, !yields)
  }
  const holdings = measureHoldings()
  await inFlight
  return holdings
}

/** Compacts the logs, and then returns the blocking calls of a write of 1 MiB, which has the most to clean up. */
async function compactAndProbe(): Promise<number> {
  for (const { log, habit } of groups)
    stage(log, [{ kind: 'setMeta', key: 'snapshot', value: payload.subarray(0, habit.valueBytes) }])
  await flush(MiB)
  for (const group of groups)
    stage(group.log, [append(1, 1), ...(group.habit.trims === 'never' ? [] : [trim(group)])])
  // In LMDB, the probe would commit the changes of all logs too.
  if (environment) await flush(MiB)
  const callsBefore = countBlockingCalls()
  stage(probe, [{ kind: 'trim', upTo: probe.nextIndex }, append(1024, KiB)])
  if (environment) probe.flushSync()
  const calls = countBlockingCalls() - callsBefore
  await Promise.all([probe.flush(), flush(MiB)])
  return calls
}

/** Returns what is found, and its limit, for each bound of the backend. */
async function takeReadings(
  blockingCalls: number,
  afterTurns: Holdings,
): Promise<Record<string, readonly [number, number]>> {
  const { heapUsed, arrayBuffers } = await measureMemory()
  const holdings = [measureHoldings(), ...(yields ? [] : [afterTurns])]
  const most = (name: keyof Holdings): number => Math.max(...holdings.map((held) => held[name]))
  const journals = backend === 'journal' ? peak.logs : 1
  const indexBytes = journal ? 40 * sum(groups.map((group) => estimate(group).records)) : 0
  const common = {
    'unreported commits': [unreportedCommits, 0],
    descriptors: [most('descriptors') - before.descriptors, 10 * journals + 4],
    // The constant covers compiled code. A tenth of the index is on the heap, and the rest in buffers.
    heap: [heapUsed - before.heapUsed, 5 * MiB + 10 * KiB * peak.logs + indexBytes / 5],
  } as const
  const bufferBytes = arrayBuffers - before.arrayBuffers
  if (environment)
    return {
      ...common,
      // lmdb-js has a buffer of 16 MiB.
      buffers: [bufferBytes, 20 * MiB],
      'size on disk': [most('diskBytes'), 3 * peak.bytes + 128 * MiB],
      // Most of the 128 MiB are preallocated. Without them, a leak shows in a much shorter run.
      'used pages': [environment.stats().usedBytes, 3 * peak.bytes + 8 * MiB + 64 * KiB * peak.logs],
      'blocking calls': [blockingCalls, 2048],
    }
  // Only the probe has commits that enlarge the segments of a single log.
  const segmentBytes = journal ? Math.max(4 * MiB, 7 * KiB * peak.logs + 3 * peak.smallValueBytes) : 8 * MiB
  return {
    ...common,
    buffers: [bufferBytes, journals * 3 * segmentBytes + 2 * MiB + 8 * KiB * peak.logs + 0.8 * indexBytes],
    'size on disk': [most('diskBytes'), 3 * peak.bytes + journals * (journal ? 9 : 3) * segmentBytes],
    'segment size': [Math.max(...fileSizes('segment'), ...fileSizes('reserve')), segmentBytes],
    // The 1 MiB of the probe takes four steps of a rewrite.
    'blocking calls': [blockingCalls, 32 + (journal ? 4 * 64 : 0)],
  }
}

const probe = open('probe')
addGroups(shape.logs)
for (let round = 1; round <= rounds; round++) {
  const afterTurns = await runTurns()
  const blockingCalls = await compactAndProbe()
  for (const [bound, [found, limit]] of Object.entries(await takeReadings(blockingCalls, afterTurns)))
    process.stdout.write(`${JSON.stringify({ round, bound, found, limit } satisfies Reading)}\n`)
  addGroups(shape.joining)
  groups.splice(1, shape.leaving).forEach(remove)
}
for (const log of [probe, ...groups.map(({ log }) => log)]) log.close()
journal?.close()
environment?.close()
