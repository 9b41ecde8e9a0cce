/** Compares LMDB logs that share an environment with journals, under group commits, long truncations and removals. */
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { type LogOp, type LogStore, MemoryLog } from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, openLmdbLogIn, removeLmdbLog } from '../../../src/api/lmdb.ts'
import { crc32 } from '../../../src/base/codec/index.ts'
import { Path } from '../../../src/base/files/index.ts'
import type { FailureEvent } from '../../../src/base/index.ts'
import { readMetaPages } from '../../../src/storage/lmdb/data-file.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const openEnvironment = () => LmdbEnvironment.open(temporaryDirectory(), { create: true })
const transactions = ({ directory }: LmdbEnvironment) =>
  readMetaPages(new Path(join(directory, 'data.mdb'))).transaction
/** Mostly small, and otherwise around the sizes at which a value takes one more chunk. */
const sizes = [2, 2, 2, 2, 2, 4066, 4067, 4068, 8139, 9000]
const bytesOf = (tag: number, at: number) =>
  new Uint8Array(sizes[(tag + 3 * at) % sizes.length] ?? 0).fill(tag).fill(at, 1)
const entriesOf = (count: number, tag = 0) => Array.from({ length: count }, (_, at) => bytesOf(tag, at))
const smallEntries = (count: number) => Array.from({ length: count }, (_, at) => Uint8Array.of(at))
const append = (count: number): LogOp[] => [{ kind: 'append', entries: smallEntries(count) }]

function observe(log: LogStore) {
  const { firstIndex, nextIndex, compactedIndex } = log
  const entries = Array.from(log.entries(), ({ index, value }) => `${index}=${crc32(value, 0)}`).join(' ')
  return { firstIndex, nextIndex, compactedIndex, entries, meta: log.getMeta('key'), audit: log.audit() }
}

type Name = 'a' | 'b'

const step = fc.record({
  name: fc.constantFrom('a', 'a', 'a', 'b'),
  kind: fc.constantFrom(
    'append',
    'append',
    'replace',
    'replace',
    'trim',
    'skip',
    'setMeta',
    'setMeta',
    'deleteMeta',
  ),
  count: fc.constantFrom(1, 3, 40, 150),
  ending: fc.constantFrom(
    ...(['staged', 'staged', 'staged', 'flush', 'flush', 'writeSync', 'writeSync'] as const),
    ...(['crash', 'close', 'remove', 'restart'] as const),
  ),
})

test('LMDB logs read their staged commits, and share one transaction for them', async () => {
  const history = fc.noBias(fc.array(step, { maxLength: 60, size: 'max' }))
  const property = fc.property(history, async (steps) => {
    let environment = openEnvironment()
    using _ = { [Symbol.dispose]: () => environment.close() }
    const journals = { a: new MemoryLog(), b: new MemoryLog() }
    // A log is opened when it is next used, so that the collector also meets closed and removed ones.
    const opened = new Map<Name, LogStore>()
    const open = (name: Name): LogStore => {
      if (!opened.has(name)) opened.set(name, openLmdbLogIn(environment, name, { create: true }))
      return opened.get(name) as LogStore
    }
    const flushJournals = () => Promise.all([journals.a.flush(), journals.b.flush()])
    const restart = async (): Promise<void> => {
      opened.clear()
      environment.close()
      environment = LmdbEnvironment.open(environment.directory)
      await flushJournals()
    }
    for (const [at, { name, kind, count, ending }] of steps.entries()) {
      const beforeOpening = transactions(environment)
      const lmdbLog = open(name)
      // Creating a log commits what the other has staged.
      if (transactions(environment) > beforeOpening) await flushJournals()
      const { firstIndex, nextIndex, compactedIndex } = journals[name]
      const from = Math.max(firstIndex, compactedIndex, nextIndex - count)
      const ops: Record<typeof kind, LogOp[]> = {
        append: [{ kind: 'append', entries: entriesOf(count, at) }],
        replace: [{ kind: 'replaceSuffix', from, entries: entriesOf(at % 3, at) }],
        trim: [{ kind: 'trim', upTo: firstIndex + count }],
        skip: [{ kind: 'setCompactedIndex', index: nextIndex + count }, ...append(1)],
        setMeta: [{ kind: 'setMeta', key: 'key', value: bytesOf(at, count) }],
        deleteMeta: [{ kind: 'deleteMeta', key: 'key' }],
      }
      const before = transactions(environment)
      for (const log of [lmdbLog, journals[name]]) log[ending === 'writeSync' ? ending : 'stage'](ops[kind])
      if (ending === 'flush' || ending === 'writeSync')
        await Promise.all([...opened.values(), journals.a, journals.b].map((log) => log.flush()))
      const maxTransactions = ending === 'writeSync' ? 2 : ending === 'flush' ? 1 : 0
      expect(transactions(environment) - before).toBeLessThanOrEqual(maxTransactions)
      expect(observe(lmdbLog)).toEqual(observe(journals[name]))
      expect(lmdbLog.durableIndex).toBe(journals[name].durableIndex)
      if (ending === 'restart') await restart()
      else if (ending === 'crash') {
        lmdbLog.abort()
        opened.delete(name)
        journals[name] = journals[name].crash()
        expect(observe(open(name))).toEqual(observe(journals[name]))
      } else if (ending === 'close' || ending === 'remove') {
        environment.transact(() => undefined)
        lmdbLog.close()
        opened.delete(name)
        if (ending === 'remove') {
          removeLmdbLog(environment, name)
          journals[name] = new MemoryLog()
        }
        await flushJournals()
      }
    }
    // The writes of a third log must delete all garbage, although the others stay closed after a restart.
    await restart()
    const third = openLmdbLogIn(environment, 'third', { create: true })
    for (let count = 0; count < 4; count++)
      third.writeSync([{ kind: 'append', entries: [new Uint8Array(2 ** 22)] }])
    for (const name of ['a', 'b'] as const) {
      const values = [
        ...Array.from(journals[name].entries(), ({ value }) => value),
        journals[name].getMeta('key'),
      ]
      const chunks = values.reduce(
        (sum, value) => sum + (value ? Math.ceil((value.length + 5) / 4072) : 0),
        0,
      )
      // The bounds have a key too.
      expect(environment.findDatabase(name)?.count() ?? 1).toBe(chunks + 1)
      expect(observe(open(name))).toEqual(observe(journals[name]))
    }
  })
  await fc.assert(property, propertyParameters(10))
})

test('a long truncation deletes few entries, and later commits delete the rest', () => {
  using environment = openEnvironment()
  using log = openLmdbLogIn(environment, 'log', { create: true })
  const storedKeys = () => environment.findDatabase('log')?.count()
  log.writeSync(append(1000))
  log.writeSync([{ kind: 'replaceSuffix', from: 0, entries: [] }])
  expect(storedKeys()).toBeGreaterThan(900)
  while (log.nextIndex < 100) log.writeSync(append(1))
  // The bounds have a key too.
  expect(storedKeys()).toBe(101)
})

test('a rejected write leaves its group intact, and a failed group is reported once by each log', async () => {
  using environment = openEnvironment()
  const failpoints = new FailpointRegistry()
  const failures: string[] = []
  const onFailure = ({ log, batch, reason }: FailureEvent) =>
    failures.push(`${log.at(-1)} ${batch} ${reason}`)
  const options = { create: true, failpoints, observer: { onFailure } }
  const [a, b] = [openLmdbLogIn(environment, 'a', options), openLmdbLogIn(environment, 'b', options)]
  const writeToAll = () =>
    Promise.all(
      [a, a, b].map((log) =>
        log.write(append(1)).then(
          () => 'durable',
          ({ inDoubt }) => (inDoubt ? 'in doubt' : 'rejected'),
        ),
      ),
    )
  failpoints.arm('log.commit.inside', '1*off->1*return(EROFS)')
  expect(await writeToAll()).toEqual(['durable', 'rejected', 'durable'])
  failpoints.arm('log.commit.after', '1*return(EIO)')
  expect(await writeToAll()).toEqual(['in doubt', 'in doubt', 'in doubt'])
  expect(failures).toEqual(['a append read_only', 'a append io', 'b append io'])
})

test.each<[string, (log: LogStore, environment: LmdbEnvironment) => void, boolean]>([
  ['its log closes', (log) => log.close(), true],
  ['its log crashes', (log) => log.abort(), false],
  ['the environment closes', (_, environment) => environment.close(), true],
  [
    'a transaction of the application follows',
    (log, environment) => [environment.transact(() => undefined), log.abort()],
    true,
  ],
])('if %s, a pending write is acknowledged only if it was stored', async (_, end, isStored) => {
  const environment = openEnvironment()
  const log = openLmdbLogIn(environment, 'log', { create: true })
  const acknowledged = log.write(append(1)).then(
    () => true,
    () => false,
  )
  end(log, environment)
  expect(await acknowledged).toBe(isStored)
  environment.close()
  using reopened = LmdbEnvironment.open(environment.directory)
  expect(openLmdbLogIn(reopened, 'log').nextIndex).toBe(Number(isStored))
})
