/** Nothing that a store keeps is in Node's shared Buffer pool. */
import { test } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { expectToRunWithoutPool } from '../support/without-pool.ts'

test.for([
  ['journal', 'file'],
  ['shared', 'file'],
  ['lmdb', 'lmdb'],
])('the log (%s) and the state (%s) survive the loss of the Buffer pool', async (stores) => {
  await expectToRunWithoutPool('test/storage/buffer-pool-child.ts', [temporaryDirectory(), ...stores])
})
