import { expect, test } from 'vitest'
import { openLeader } from './test-replica.ts'

test('a replica does not apply an entry that a rejected save should have replaced', async () => {
  const { replica, storage, machine, drain, append, logDisk } = await openLeader()
  replica.propose('never committed').catch(() => undefined)
  for (const entry of drain()) replica.admit(entry, append)
  const index = storage.log.lastIndex
  replica.leaderChanged(false)
  const hardState = { currentTerm: 9, votedFor: undefined }
  const entries = [{ index, term: 9, kind: 'noop', tag: -1 } as const]
  await expect(storage.save({ hardState, entries })).rejects.toThrow('tag')
  expect(() => replica.committed(index)).toThrow('differs from that of the leader of term 9')
  await logDisk.idle()
  expect(machine.commands).toEqual([])
})
