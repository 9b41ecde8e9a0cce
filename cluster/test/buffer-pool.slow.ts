/** Nothing that a member keeps is in Node's shared Buffer pool. */
import { freePorts } from '../../test/support/free-ports.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { expectToRunWithoutPool } from '../../test/support/without-pool.ts'
import { forEachProtocol } from './engines/engine-test.ts'

forEachProtocol((protocol, test) => {
  test('a cluster survives the loss of the Buffer pool', async () => {
    const args = [temporaryDirectory(), protocol, `${await freePorts(3)}`]
    await expectToRunWithoutPool('cluster/test/buffer-pool-child.ts', args)
  })
})
