import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, onTestFinished, test } from 'vitest'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { type LogStore, MemoryLog } from '../../../src/storage/log/index.ts'
import { openLmdbLog } from '../../../src/storage/log/lmdb/index.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

const last = Number.MAX_SAFE_INTEGER

function openLmdb(): LogStore {
  const log = openLmdbLog(join(fastDirectory(), 'log'), { create: true })
  onTestFinished(() => log.abort())
  return log
}

describe.each([
  { name: 'memory', open: (): LogStore => new MemoryLog() },
  { name: 'LMDB', open: openLmdb },
])('$name log at the maximum index', ({ open }) => {
  test('stores and reads the last entries', () => {
    const log = open()
    log.writeSync([
      { kind: 'append', entries: [Uint8Array.of(1)] },
      { kind: 'setCompactedIndex', index: last - 2 },
      { kind: 'append', entries: [Uint8Array.of(2), Uint8Array.of(3)] },
    ])
    assert.equal(log.nextIndex, last)
    assert.deepEqual(log.read(last - 2, last), [Uint8Array.of(2), Uint8Array.of(3)])
    assert.deepEqual(
      Array.from(log.entries(), ({ index }) => index),
      [0, last - 2, last - 1],
    )
    assert.deepEqual(log.audit(), [])
  })

  test('rejects entries beyond the maximum and stays unchanged', () => {
    const log = open()
    log.writeSync([{ kind: 'setCompactedIndex', index: last - 1 }])
    const two = [Uint8Array.of(1), Uint8Array.of(2)]
    assert.throws(() => log.writeSync([{ kind: 'append', entries: two }]), InvalidArgumentError)
    assert.throws(
      () => log.writeSync([{ kind: 'replaceSuffix', from: last - 1, entries: two }]),
      InvalidArgumentError,
    )
    assert.equal(log.nextIndex, last - 1)
    assert.deepEqual([...log.entries()], [])
  })

  test('trims up to the maximum', () => {
    const log = open()
    log.writeSync([{ kind: 'setCompactedIndex', index: last - 2 }])
    log.writeSync([{ kind: 'append', entries: [Uint8Array.of(1), Uint8Array.of(2)] }])
    log.writeSync([{ kind: 'trim', upTo: last }])
    assert.deepEqual([log.firstIndex, log.nextIndex], [last, last])
    assert.deepEqual(log.audit(), [])
  })
})
