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
  const save = (index: number, term: number) =>
    storage.save({ hardState: { currentTerm: term, votedFor: 1 }, entries: [{ index, term, kind: 'noop' }] })
  const apply = async (index: number, term: number) => {
    await machine.applyBatch([], { index, term, time: 0, revision: 0 })
    await machine.flush()
  }
  /** Applies an entry whose write hangs, and returns the disk after a power failure. */
  async function overtake(index: number) {
    fileSystem.onCall = ({ path }) => (path.startsWith('/node/') ? { kind: 'hang' } : undefined)
    void save(index, 2)
    await apply(index, 2)
    return fileSystem.crash({ unsynced: 'lost' })
  }
  return { storage, machine, save, apply, overtake }
}

test.for([
  ['ahead', 2],
  ['term', 1],
] as const)(
  'the mismatch "%s" names an early apply as a cause, and its remedy works',
  async ([kind, index]) => {
    const node = await start(new SimulatedDisk())
    await node.save(1, 1)
    const disk = await node.overtake(index)
    const { storage, machine } = await start(disk)
    await expect(storage.recover()).rejects.toMatchObject({
      kind,
      message: expect.stringMatching(/start with an empty state.*`storage.durable`/),
    })
    await machine.disk.close()
    disk.renameSync('/state', '/state.old')
    await machine.disk.open({ storeId: 'node' })
    expect(await storage.recover()).toMatchObject({ applied: { index: 0 }, lastLogId: { index: 1 } })
  },
)

test('nobody is told to give up a state that is the only copy of the purged entries', async () => {
  const node = await start(new SimulatedDisk())
  await node.save(1, 1)
  await node.apply(1, 1)
  node.storage.log.purge({ index: 1, term: 1 })
  await node.storage.flush()
  const { storage } = await start(await node.overtake(2))
  await expect(storage.recover()).rejects.toThrow('In that case, rebuild this node')
})
