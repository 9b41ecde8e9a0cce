/** Crashes after records are added to the journal but before they are durable. */

import { closeSync, copyFileSync, openSync, writeSync } from 'node:fs'
import { devNull } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { type LogStore, openLog } from '../../../src/api/holdfast.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const segmentBytes = 4096

function write(log: LogStore, bytes: number): Promise<void> {
  return log.write([{ kind: 'append', entries: [Buffer.alloc(bytes)] }])
}

test('abort() right after write() closes each file once', async () => {
  const log = openLog(temporaryDirectory(), { create: true })
  const written = write(log, 1)
  log.abort()
  // These reuse the freed descriptor numbers, so a double close would invalidate one of them.
  const descriptors = Array.from({ length: 8 }, () => openSync(devNull, 'r'))
  await expect(written).rejects.toThrow('closed without a flush')
  await expect(written).rejects.toMatchObject({ name: 'WriteFailedError', inDoubt: true })
  await setImmediate()
  await setImmediate()
  for (const descriptor of descriptors) closeSync(descriptor)
})

test('a crash with several unflushed segments loses only their entries', () => {
  const directory = temporaryDirectory()
  const log = openLog(directory, { create: true, segmentBytes })
  log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])
  for (let count = 0; count < 4; count++) write(log, 3000).catch(() => undefined)
  log.abort()
  for (let opened = 0; opened < 4; opened++) {
    const reopened = openLog(directory, { segmentBytes })
    expect(reopened.nextIndex).toBe(1 + opened)
    reopened.writeSync([{ kind: 'append', entries: [Buffer.alloc(3000)] }])
    reopened.abort()
  }
})

test('records after a torn segment summary are not resurrected', async () => {
  const directory = temporaryDirectory()
  const [first = '', second = '', backup = ''] = ['segment-0000000001', 'segment-0000000002', 'aside'].map(
    (name) => join(directory, name),
  )
  const log = openLog(directory, { create: true, segmentBytes })
  await write(log, 3000)
  // Save the first segment before it is sealed.
  copyFileSync(first, backup)
  await Promise.all([write(log, 1500), write(log, 1500)])
  log.abort()
  copyFileSync(backup, first)
  const descriptor = openSync(second, 'r+')
  writeSync(descriptor, Buffer.alloc(64), 0, 64, 64)
  closeSync(descriptor)
  for (const nextIndex of [1, 2]) {
    const reopened = openLog(directory, { segmentBytes })
    expect(reopened.nextIndex).toBe(nextIndex)
    reopened.writeSync([{ kind: 'append', entries: [Buffer.alloc(1500)] }])
    reopened.abort()
  }
})
