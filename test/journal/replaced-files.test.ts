import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { decorate, nodeFileSystem } from '../../src/files/index.ts'
import { openLog, WriteFailedError } from '../../src/index.ts'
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
