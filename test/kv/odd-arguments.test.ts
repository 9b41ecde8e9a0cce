import { expect, onTestFinished, test } from 'vitest'
import { HoldfastError } from '../../src/base/index.ts'
import {
  encodeCommand,
  encodeManifest,
  FileStateMachine,
  Replica,
  raftReplicatedLog,
} from '../../src/kv/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { MemorySnapshotStore, RaftStorage } from '../../src/raft/index.ts'
import { oddValues } from '../odd-values.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

async function open(): Promise<Replica> {
  const raft = new RaftStorage({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() })
  const machine = new FileStateMachine(temporaryDirectory(), { create: true })
  const replica = await Replica.open(raftReplicatedLog(raft), machine)
  onTestFinished(() => replica.close())
  return replica
}

const entry = (index: number) => ({ index, term: 1, command: { kind: 'noop' } }) as const

const calls: Readonly<Record<string, (replica: Replica, odd: never) => unknown>> = {
  'applyBatch()': ({ stateMachine }, odd) => stateMachine.applyBatch(odd),
  'applyBatch() of an entry': ({ stateMachine }, odd) => stateMachine.applyBatch([entry(1), odd, entry(3)]),
  'get()': ({ stateMachine }, odd) => stateMachine.get(odd),
  'getMulti()': ({ stateMachine }, odd) => stateMachine.getMulti(odd),
  'scan()': ({ stateMachine }, odd) => stateMachine.scan(odd),
  'waitApplied()': ({ stateMachine }, odd) => stateMachine.waitApplied(odd),
  'openSnapshot()': ({ stateMachine }, odd) => stateMachine.openSnapshot(odd),
  'beginInstall()': ({ stateMachine }, odd) => stateMachine.beginInstall(odd),
  'collectExpired()': ({ stateMachine }, odd) => stateMachine.collectExpired(odd),
  'Replica.committed()': (replica, odd) => replica.committed(odd),
  'Replica.result()': (replica, odd) => replica.result(odd),
  'Replica.beginInstall()': (replica, odd) => replica.beginInstall(odd),
  'encodeCommand()': (_, odd) => encodeCommand(odd),
  'encodeManifest()': (_, odd) => encodeManifest(odd),
}

test.each(Object.entries(calls))(
  '%s refuses what is no argument of it, and changes nothing',
  async (_, call) => {
    const replica = await open()
    for (const odd of oddValues)
      await expect((async () => call(replica, odd as never))(), String(odd)).rejects.toThrow(HoldfastError)
    expect([replica.stateMachine.state, replica.stateMachine.applied().index]).toEqual(['running', 0])
  },
)

test('a list of entries with a hole in it is refused, and not applied around the hole', async () => {
  const { stateMachine } = await open()
  const entries = [entry(1)]
  entries[2] = entry(3)
  await expect(stateMachine.applyBatch(entries)).rejects.toThrow(HoldfastError)
  expect(stateMachine.applied().index).toBe(0)
})
