import { cpSync, mkdirSync, readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { openLog } from '../../../src/api/holdfast.ts'
import { decorate, nodeFileSystem } from '../../../src/base/files/index.ts'
import { openLmdbLog } from '../../../src/storage/log/lmdb/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** Turns the zeros at the end of each file into a hole. */
function copySparsely(from: string, to: string): void {
  mkdirSync(to)
  for (const name of readdirSync(from)) {
    const bytes = readFileSync(join(from, name))
    writeFileSync(join(to, name), bytes.subarray(0, bytes.findLastIndex((byte) => byte !== 0) + 1))
    truncateSync(join(to, name), bytes.length)
  }
}

function sparseFiles(directory: string): string[] {
  return readdirSync(directory).filter((name) => {
    const { blocks, size } = statSync(join(directory, name))
    return blocks * 512 < size
  })
}

test.each([
  ['journal', openLog],
  ['LMDB log', openLmdbLog],
])('opening a sparse copy of a %s fills its holes', (_, open) => {
  const [original, copy] = [join(temporaryDirectory(), 'log'), join(temporaryDirectory(), 'log')]
  const log = open(original, { create: true })
  log.writeSync([{ kind: 'append', entries: [Buffer.from('entry')] }])
  log.close()
  copySparsely(original, copy)
  expect(sparseFiles(copy)).not.toEqual([])
  using reopened = open(copy)
  expect(sparseFiles(copy)).toEqual([])
  expect(reopened.nextIndex).toBe(1)
})

test('opening flushes an old segment only if it has been copied', async () => {
  const directory = join(temporaryDirectory(), 'log')
  const log = openLog(directory, { create: true, segmentBytes: 4096 })
  for (let count = 0; count < 5; count++) log.writeSync([{ kind: 'append', entries: [Buffer.alloc(3000)] }])
  log.close()
  const name = 'segment-0000000001'
  const flushesOldSegment = (path: string): boolean => {
    const flushed: string[] = []
    const fileSystem = decorate(nodeFileSystem, {
      openSync: (path, mode) =>
        decorate(nodeFileSystem.openSync(path, mode), { flushSync: () => void flushed.push(basename(path)) }),
    })
    openLog(path, { fileSystem }).close()
    return flushed.includes(name)
  }
  // A file is trusted once it is clearly older than the last close.
  const untilTrusted = () => vi.waitFor(() => expect(flushesOldSegment(directory)).toBe(false), 10_000)
  await untilTrusted()
  cpSync(directory, `${directory}.copy`, { recursive: true, preserveTimestamps: true })
  expect(flushesOldSegment(`${directory}.copy`)).toBe(true)
  await untilTrusted()
  writeFileSync(join(directory, name), readFileSync(join(directory, name)))
  expect(flushesOldSegment(directory)).toBe(true)
})
