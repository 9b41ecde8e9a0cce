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

const calls: Readonly<Record<string, (replica: Replica, invalid: never) => unknown>> = {
  'applyBatch()': ({ stateMachine }, invalid) => stateMachine.applyBatch(invalid),
  'applyBatch() with one bad entry': ({ stateMachine }, invalid) =>
    stateMachine.applyBatch([entry(1), invalid, entry(3)]),
  'get()': ({ stateMachine }, invalid) => stateMachine.get(invalid),
  'getMulti()': ({ stateMachine }, invalid) => stateMachine.getMulti(invalid),
  'scan()': ({ stateMachine }, invalid) => stateMachine.scan(invalid),
  'waitApplied()': ({ stateMachine }, invalid) => stateMachine.waitApplied(invalid),
  'openSnapshot()': ({ stateMachine }, invalid) => stateMachine.openSnapshot(invalid),
  'beginInstall()': ({ stateMachine }, invalid) => stateMachine.beginInstall(invalid),
  'collectExpired()': ({ stateMachine }, invalid) => stateMachine.collectExpired(invalid),
  'Replica.committed()': (replica, invalid) => replica.committed(invalid),
  'Replica.result()': (replica, invalid) => replica.result(invalid),
  'Replica.beginInstall()': (replica, invalid) => replica.beginInstall(invalid),
  'encodeCommand()': (_, invalid) => encodeCommand(invalid),
  'encodeManifest()': (_, invalid) => encodeManifest(invalid),
}

test.each(Object.entries(calls))(
  '%s rejects invalid arguments without changing the state',
  async (_, call) => {
    const replica = await open()
    for (const invalid of oddValues)
      await expect((async () => call(replica, invalid as never))(), String(invalid)).rejects.toThrow(
        HoldfastError,
      )
    expect([replica.stateMachine.state, replica.stateMachine.applied().index]).toEqual(['running', 0])
  },
)

test('rejects a sparse array of entries without applying any of them', async () => {
  const { stateMachine } = await open()
  const entries = [entry(1)]
  entries[2] = entry(3)
  await expect(stateMachine.applyBatch(entries)).rejects.toThrow(HoldfastError)
  expect(stateMachine.applied().index).toBe(0)
})
