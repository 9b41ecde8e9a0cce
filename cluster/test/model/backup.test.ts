import { expect } from 'vitest'
import { forEachProtocol } from '../engines/engine-test.ts'
import { backUp, restore, start, stoppedMember, writes } from './backups.ts'

forEachProtocol((protocol, test) => {
  test('a backup survives a power failure, and founds a cluster with all of its writes', async () => {
    const disk = (await stoppedMember(protocol)).kill()
    await backUp(protocol, disk)
    const crashed = disk.crash({ unsynced: 'lost' })
    await restore(crashed, '/new')
    expect(await start(protocol, crashed, '/new')).toBe(writes)
  })
})
