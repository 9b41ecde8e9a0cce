import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog } from '../../src/storage/log/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

test('verify lists each corruption in a store, and gives its advice once', async () => {
  const directory = temporaryDirectory()
  const log = openLog(directory, { create: true, segmentBytes: 4096 })
  for (let count = 0; count < 8; count++)
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(3000, 'x')] }])
  log.close()
  for (const number of [1, 3, 5]) {
    const path = join(directory, `segment-000000000${number}`)
    writeFileSync(path, readFileSync(path).fill('y', 2000, 2001))
  }
  const { code, stdout } = await run(['verify', directory])
  expect(code).toBe(1)
  expect(stdout.match(/segment-\d+/g), stdout).toHaveLength(3)
  expect(stdout.match(/rebuild/g), stdout).toHaveLength(1)
})
