import { cpSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { LogLockedError, openLog, WriteFailedError } from '../../../src/api/holdfast.ts'
import { decorate, nodeFileSystem } from '../../../src/base/files/index.ts'
import { openLmdbLog } from '../../../src/storage/log/lmdb/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

function replaceWithCopy(path: string): void {
  renameSync(path, `${path}.old`)
  cpSync(`${path}.old`, path, { recursive: true })
}

test.each<[string, (directory: string) => void]>([
  ['its lock file is deleted', (directory) => rmSync(join(directory, 'holdfast.lock'))],
  ['its lock file is replaced', (directory) => replaceWithCopy(join(directory, 'holdfast.lock'))],
  ['its tail is replaced', (directory) => replaceWithCopy(join(directory, 'segment-0000000001'))],
  ['its directory is renamed', (directory) => renameSync(directory, `${directory}.old`)],
  ['its directory is replaced', replaceWithCopy],
])('the owner stops acknowledging writes after %s', (_, change) => {
  needs('POSIX rules for deleting and renaming open files')
  let nowMs = 0
  const fileSystem = decorate(nodeFileSystem, {
    clock: { now: () => nowMs, setTimer: () => () => undefined },
  })
  const directory = join(temporaryDirectory(), 'log')
  const log = openLog(directory, { create: true, fileSystem })
  const commit = () => log.writeSync([{ kind: 'append', entries: [Buffer.from('entry')] }])
  commit()
  change(directory)
  nowMs += 100
  expect(commit).toThrow(WriteFailedError)
  log.abort()
})

test.each([
  ['journal', (directory: string) => openLog(directory, { create: true, segmentBytes: 4096 })],
  ['LMDB log', (directory: string) => openLmdbLog(directory, { create: true })],
])('a %s admits no second writer after its lock file is deleted or replaced', (_, open) => {
  // The second lock is a range lock, which is a documented limit on macOS.
  needs('Linux')
  for (const change of [rmSync, replaceWithCopy])
    for (const entries of [0, 5]) {
      const directory = join(temporaryDirectory(), 'log')
      const log = open(directory)
      for (let count = 0; count < entries; count++)
        log.writeSync([{ kind: 'append', entries: [Buffer.alloc(3000)] }])
      change(join(directory, 'holdfast.lock'))
      expect(() => open(directory)).toThrow(LogLockedError)
      log.abort()
      using next = open(directory)
      expect(next.nextIndex).toBe(entries)
    }
})

test.each<[string, (storage: RaftStorage) => unknown]>([
  [
    'a new segment',
    ({ logStore }) => logStore.writeSync([{ kind: 'append', entries: [Buffer.alloc(200_000)] }]),
  ],
  [
    'a value file',
    ({ logStore }) => logStore.writeSync([{ kind: 'setMeta', key: 'a', value: Buffer.alloc(9000) }]),
  ],
  ['a snapshot', (storage) => storage.snapshots.write({ index: 0, term: 0 }, Buffer.from('state'))],
])('a previous owner does not write %s into a replaced directory', async (_, write) => {
  needs('POSIX rules for deleting and renaming open files')
  const directory = join(temporaryDirectory(), 'node')
  const storage = RaftStorage.open(directory, { create: true })
  const listFiles = () =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => [
      name,
      statSync(join(directory, name)).ino,
    ])
  replaceWithCopy(directory)
  const before = listFiles()
  await expect(async () => await write(storage)).rejects.toThrow(WriteFailedError)
  storage.abort()
  expect(listFiles()).toEqual(before)
})
