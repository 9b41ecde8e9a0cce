/** What can still be read of a log with damaged files, and how it is ended before the damage. */

import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { CorruptionError } from '../../src/base/index.ts'
import { Path } from '../../src/files/index.ts'
import { type LogStore, openLog, openLogView } from '../../src/log/index.ts'
import { cutLog, openDamagedLog } from '../../src/log/journal/damaged-log.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { errorOf, thrownBy } from '../thrown-by.ts'

const entry = (index: number): Buffer => Buffer.from(`entry ${index}.`.padEnd(200, '-'))

/** A closed log of entries 3 to 99, in several segments. */
function writtenLog(): string {
  const directory = temporaryDirectory()
  const log = openLog(directory, { create: true, segmentBytes: 4096 })
  for (let index = 0; index < 100; index++) log.commit([{ kind: 'append', entries: [entry(index)] }])
  log.commit([
    { kind: 'trim', upTo: 3 },
    { kind: 'setMeta', key: 'term', value: Buffer.from('7') },
  ])
  log.close()
  return directory
}

/** Damages the record of entry `index`. Returns the name of its file. */
function damage(directory: string, index: number): string {
  const name = readdirSync(directory).find((one) =>
    readFileSync(join(directory, one)).includes(`entry ${index}.`),
  ) as string
  const bytes = readFileSync(join(directory, name))
  const at = bytes.indexOf(`entry ${index}.`)
  bytes[at] = (bytes[at] ?? 0) ^ 1
  writeFileSync(join(directory, name), bytes)
  return name
}

/** Lists the readable entries. A lost entry must throw, not read as absent. */
function indexesOf(log: LogStore): number[] {
  const indexes = Array.from({ length: log.nextIndex - log.firstIndex }, (_, at) => log.firstIndex + at)
  return indexes.filter((index) => !(thrownBy(() => log.get(index)) instanceof CorruptionError))
}
const all = Array.from({ length: 97 }, (_, at) => at + 3)

test('openDamagedLog() reads what is behind the damage, with the newest bounds and metadata', () => {
  const directory = writtenLog()
  damage(directory, 97)
  expect(errorOf(() => openLogView(directory))).toBeInstanceOf(CorruptionError)
  const view = openDamagedLog(new Path(directory)).view
  expect(indexesOf(view)).toEqual(all.filter((index) => index !== 97))
  expect(view.get(99)).toEqual(new Uint8Array(entry(99)))
  expect([view.firstIndex, view.nextIndex]).toEqual([3, 100])
  expect(view.getMeta('term')).toEqual(new Uint8Array(Buffer.from('7')))
})

test('openDamagedLog() goes on behind a segment that is missing', () => {
  const directory = writtenLog()
  const missing = damage(directory, 50)
  const bytes = readFileSync(join(directory, missing)).toString('latin1')
  rmSync(join(directory, missing))
  expect(errorOf(() => openLogView(directory))).toBeInstanceOf(CorruptionError)
  expect(indexesOf(openDamagedLog(new Path(directory)).view)).toEqual(
    all.filter((index) => index !== 50 && !bytes.includes(`entry ${index}.`)),
  )
})

test('cutLog() ends a log before its damage, and it can be opened and written to again', () => {
  const directory = writtenLog()
  damage(directory, 97)
  cutLog(new Path(directory), {
    from: 3,
    to: 97,
    compactedIndex: 0,
    meta: new Map([['term', Buffer.from('8')]]),
  })
  for (let opening = 0; opening < 2; opening++) {
    using log = openLog(directory)
    expect(indexesOf(log)).toEqual(all.filter((index) => index < 97 + opening))
    expect(log.nextIndex).toBe(97 + opening)
    expect(log.audit()).toEqual([])
    expect(log.getMeta('term')).toEqual(new Uint8Array(Buffer.from('8')))
    log.commit([{ kind: 'append', entries: [entry(97)] }])
  }
})

test('cutLog() refuses to end a log behind entries that are missing, and changes nothing', () => {
  const directory = writtenLog()
  damage(directory, 97)
  const before = readdirSync(directory)
  expect(
    errorOf(() => cutLog(new Path(directory), { from: 3, to: 99, compactedIndex: 0, meta: new Map() })),
  ).toMatchObject({ index: 97 })
  expect(readdirSync(directory)).toEqual(before)
})

test('cutLog() leaves an empty log that knows where it was, when everything is cut', () => {
  const directory = writtenLog()
  cutLog(new Path(directory), { from: 3, to: 3, compactedIndex: 0, meta: new Map() })
  using log = openLog(directory)
  expect([log.firstIndex, log.nextIndex, indexesOf(log).length]).toEqual([3, 3, 0])
})
