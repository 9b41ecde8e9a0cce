/** Salvaging entries from a corrupt log. */

import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Path } from '../../../src/base/files/index.ts'
import { CorruptionError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { type LogStore, openLog, openLogView } from '../../../src/storage/log/index.ts'
import { openCorruptLog } from '../../../src/storage/log/single/corrupt-log.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { errorOf, thrownBy } from '../../support/thrown-by.ts'

const entry = (index: number): Buffer => Buffer.from(`entry ${index}.`.padEnd(200, '-'))

/** Creates a closed log with entries 3 to 99 in several segments. Returns its directory. */
function writtenLog(): string {
  const directory = temporaryDirectory()
  const log = openLog(directory, { create: true, segmentBytes: 4096 })
  for (let index = 0; index < 100; index++) log.writeSync([{ kind: 'append', entries: [entry(index)] }])
  log.writeSync([
    { kind: 'trim', upTo: 3 },
    { kind: 'setMeta', key: 'term', value: Buffer.from('7') },
  ])
  log.close()
  return directory
}

/** Flips a bit in entry `index`. Returns the name of its segment file. */
function corruptEntry(directory: string, index: number): string {
  const name = readdirSync(directory).find((file) =>
    readFileSync(join(directory, file)).includes(`entry ${index}.`),
  ) as string
  const bytes = readFileSync(join(directory, name))
  const at = bytes.indexOf(`entry ${index}.`)
  bytes[at] = (bytes[at] ?? 0) ^ 1
  writeFileSync(join(directory, name), bytes)
  return name
}

/** Lists the readable entries. A lost entry must throw, not read as absent. */
function readableIndexes(log: LogStore): number[] {
  const indexes = Array.from({ length: log.nextIndex - log.firstIndex }, (_, at) => log.firstIndex + at)
  return indexes.filter((index) => !(thrownBy(() => log.get(index)) instanceof CorruptionError))
}
const all = Array.from({ length: 97 }, (_, at) => at + 3)

test('openCorruptLog() reads past a corrupt record and recovers the latest bounds and metadata', () => {
  const directory = writtenLog()
  corruptEntry(directory, 97)
  expect(errorOf(() => openLogView(directory))).toBeInstanceOf(CorruptionError)
  const view = openCorruptLog(new Path(directory)).view
  expect(readableIndexes(view)).toEqual(all.filter((index) => index !== 97))
  expect(view.get(99)).toEqual(new Uint8Array(entry(99)))
  expect([view.firstIndex, view.nextIndex]).toEqual([3, 100])
  expect(view.getMeta('term')).toEqual(new Uint8Array(Buffer.from('7')))
})

test('openCorruptLog() reads past a missing segment', () => {
  const directory = writtenLog()
  const missing = corruptEntry(directory, 50)
  const bytes = readFileSync(join(directory, missing)).toString('latin1')
  rmSync(join(directory, missing))
  expect(errorOf(() => openLogView(directory))).toBeInstanceOf(CorruptionError)
  expect(readableIndexes(openCorruptLog(new Path(directory)).view)).toEqual(
    all.filter((index) => index !== 50 && !bytes.includes(`entry ${index}.`)),
  )
})

test('opens without an old segment only on request, and can then be trimmed past it', () => {
  const fileSystem = new SimulatedDisk()
  const options = { fileSystem, create: true, segmentBytes: 4096 }
  const entry = Buffer.alloc(1500, 1)
  {
    using log = openLog('/log', options)
    for (let count = 0; count < 8; count++) log.writeSync([{ kind: 'append', entries: [entry] }])
  }
  fileSystem.unlinkSync('/log/segment-0000000001')
  expect(() => openLog('/log', options)).toThrow('is missing')
  {
    using log = openLog('/log', { ...options, allowMissingSegments: true })
    expect(() => log.read(0, 1)).toThrow('is missing')
    log.writeSync([{ kind: 'trim', upTo: 4 }])
  }
  using log = openLog('/log', options)
  expect(log.read(4, 8)).toHaveLength(4)
})
