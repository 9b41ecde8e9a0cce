import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { decorate, nodeFileSystem } from '../../src/files/index.ts'
import { LogLockedError, openLog, WriteFailedError } from '../../src/index.ts'
import { openLmdbLog } from '../../src/log/lmdb/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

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
  let nowMs = 0
  const fileSystem = decorate(nodeFileSystem, {
    clock: { now: () => nowMs, setTimer: () => () => undefined },
  })
  const directory = join(temporaryDirectory(), 'log')
  const log = openLog(directory, { create: true, fileSystem })
  const commit = () => log.commit([{ kind: 'append', entries: [Buffer.from('entry')] }])
  commit()
  change(directory)
  nowMs += 100
  expect(commit).toThrow(WriteFailedError)
  log.simulateCrash()
})

test.each([
  ['journal', (directory: string) => openLog(directory, { create: true, segmentBytes: 4096 })],
  ['LMDB log', (directory: string) => openLmdbLog(directory, { create: true })],
])('a %s admits no second writer after its lock file is deleted or replaced', (_, open) => {
  for (const change of [rmSync, replaceWithCopy])
    for (const entries of [0, 5]) {
      const directory = join(temporaryDirectory(), 'log')
      const log = open(directory)
      for (let count = 0; count < entries; count++)
        log.commit([{ kind: 'append', entries: [Buffer.alloc(3000)] }])
      change(join(directory, 'holdfast.lock'))
      expect(() => open(directory)).toThrow(LogLockedError)
      log.simulateCrash()
      using next = open(directory)
      expect(next.nextIndex).toBe(entries)
    }
})
