import { execFileSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import { freeAddress } from '../../test/support/free-ports.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { engineTest } from './engines/engine-test.ts'

const program = fileURLToPath(new URL('./children/large-state.mjs', import.meta.url))

engineTest('streams a large snapshot to a new member without buffering it in memory', async () => {
  const args = [program, temporaryDirectory(), '384', await freeAddress(), await freeAddress()]
  const [receivedMebibytes, memoryMebibytes] = execFileSync(process.execPath, args, { encoding: 'utf8' })
    .split(' ')
    .map(Number)
  expect(receivedMebibytes).toBe(384)
  expect(memoryMebibytes).toBeLessThan(384)
})
