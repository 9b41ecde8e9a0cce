/** Follows the advice that recovery gives if a state machine has overtaken its log. */
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { FileStateMachine } from '../../../src/api/kv.ts'
import { RaftStorage } from '../../../src/api/raft.ts'

async function start(fileSystem: SimulatedDisk) {
  const storage = RaftStorage.open('/node', { fileSystem, create: true })
  const machine = new FileStateMachine('/state', { fileSystem })
  await machine.disk.open({ storeId: 'node' })
  storage.attachStateMachine(machine)
  return { storage, machine }
}

test.for([
  ['ahead', 2],
  ['term', 1],
] as const)(
  'the mismatch "%s" names an early apply as a cause, and its remedy works',
  async ([kind, index]) => {
    const disk = new SimulatedDisk()
    const { storage, machine } = await start(disk)
    const save = (at: number, term: number) =>
      storage.save({
        hardState: { currentTerm: term, votedFor: 1 },
        entries: [{ index: at, term, kind: 'noop' }],
      })
    await save(1, 1)
    disk.onCall = ({ path }) => (path.startsWith('/node/') ? { kind: 'hang' } : undefined)
    void save(index, 2)
    await machine.applyBatch([], { index, term: 2, time: 0, revision: 0 })
    await machine.flush()

    const restarted = await start(disk.crash({ unsynced: 'lost' }))
    await expect(restarted.storage.recover()).rejects.toMatchObject({
      kind,
      message: expect.stringMatching(/keep the log, discard the state.*`storage.durable`/),
    })
    await restarted.machine.disk.close()
    await restarted.machine.disk.discard?.()
    await restarted.machine.disk.open({ storeId: 'node' })
    expect(await restarted.storage.recover()).toMatchObject({
      applied: { index: 0 },
      lastLogId: { index: 1 },
    })
  },
)
