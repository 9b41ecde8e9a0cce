import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { LogNotFoundError, WriteFailedError } from '../../../src/api/holdfast.ts'
import { LmdbView } from '../../../src/storage/lmdb/index.ts'
import { openLmdbLog, openLmdbLogView } from '../../../src/storage/log/lmdb/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
const texts = (values: Iterable<Uint8Array>): string[] =>
  Array.from(values, (value) => new TextDecoder().decode(value))

function openView(directory: string, name = 'log') {
  const view = LmdbView.open(directory)
  onTestFinished(() => view.close())
  return openLmdbLogView(view, name)
}

describe('openLmdbLogView()', () => {
  test('writes nothing to the directory and needs no reader table', () => {
    const directory = temporaryDirectory()
    openLmdbLog(directory, { create: true }).close()
    rmSync(join(directory, 'lock.mdb'))
    const before = readdirSync(directory)
    openView(directory).close()
    expect(readdirSync(directory)).toEqual(before)
  })

  test('keeps a point-in-time view while the owner writes', () => {
    const directory = temporaryDirectory()
    using log = openLmdbLog(directory, { create: true })
    log.writeSync([{ kind: 'append', entries: ['a', 'b', 'c'].map(bytes) }])
    using view = openView(directory)
    // Delete every entry in the view, then write enough for LMDB to reuse their pages.
    log.writeSync([{ kind: 'trim', upTo: 3 }])
    for (let round = 0; round < 50; round++)
      log.writeSync([{ kind: 'append', entries: [new Uint8Array(5000)] }])
    expect([view.firstIndex, view.nextIndex]).toEqual([0, 3])
    expect(texts(view.read(0, 3))).toEqual(['a', 'b', 'c'])
    expect(texts(Array.from(view.entries(), ({ value }) => value))).toEqual(['a', 'b', 'c'])
    expect(view.audit()).toEqual([])
    expect(log.audit()).toEqual([])
    using later = openView(directory)
    expect([later.firstIndex, later.nextIndex]).toEqual([3, 53])
    expect(later.audit()).toEqual([])
  })

  test('omits deferred writes', () => {
    const directory = temporaryDirectory()
    using log = openLmdbLog(directory, { create: true })
    log.defer([{ kind: 'setMeta', key: 'decided', value: bytes('1') }])
    using view = openView(directory)
    expect(view.getMeta('decided')).toBeUndefined()
  })

  test('calls all entries of a closed log durable', () => {
    const directory = temporaryDirectory()
    const log = openLmdbLog(directory, { create: true })
    log.writeSync([{ kind: 'append', entries: [bytes('x')] }])
    log.close()
    using view = openView(directory)
    expect(view.durableIndex).toBe(1)
  })

  test('rejects writes with reason read_only, and writes nothing on close', () => {
    const directory = temporaryDirectory()
    openLmdbLog(directory, { create: true }).close()
    const view = openView(directory)
    const rejected = (): void => view.writeSync([{ kind: 'append', entries: [bytes('x')] }])
    expect(rejected).toThrow(WriteFailedError)
    expect(rejected).toThrow(expect.objectContaining({ reason: 'read_only', inDoubt: false }))
    expect(rejected).toThrow('Only the owner of a log can write')
    view.close()
    expect(() => view.get(0)).toThrow(expect.objectContaining({ code: 'HOLDFAST_CLOSED' }))
    using log = openLmdbLog(directory)
    expect(log.nextIndex).toBe(0)
  })

  test('throws LogNotFoundError for a missing directory, data file or log', () => {
    const directory = temporaryDirectory()
    expect(() => openView(directory)).toThrow(LogNotFoundError)
    expect(() => openView(`${directory}/none`)).toThrow(LogNotFoundError)
    openLmdbLog(directory, { create: true }).close()
    expect(() => openView(directory, 'other')).toThrow(LogNotFoundError)
  })
})
