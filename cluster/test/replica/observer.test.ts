import { bytesCodec, type LogStore, MemoryLog } from 'holdfast'
import { FailpointRegistry } from 'holdfast/failpoints'
import { PaxosStorage } from 'holdfast/paxos'
import { MemorySnapshotStore, RaftStorage } from 'holdfast/raft'
import { describe, expect, test, vi } from 'vitest'
import { paxosLog, Replica, type ReplicaTuning, raftLog } from '../../src/replica/index.ts'
import { ListMachine } from './test-replica.ts'

describe.each(['Raft', 'Paxos'])('a replica on %s', (protocol) => {
  function open(store: LogStore, options: ReplicaTuning = {}) {
    const deps = { log: store, snapshots: new MemorySnapshotStore() }
    const log =
      protocol === 'Raft'
        ? raftLog(new RaftStorage(deps))
        : paxosLog(new PaxosStorage(deps, { entryCodec: bytesCodec }))
    return Replica.open({ log, snapshots: deps.snapshots, machine: new ListMachine(), ...options })
  }

  test('inherits the observer and the failpoints of its log', async () => {
    const [onFailure, failpoints] = [vi.fn(), new FailpointRegistry()]
    failpoints.arm('replica.open.checked', 'return(EIO)')
    await expect(open(new MemoryLog({ observer: { onFailure }, failpoints }))).rejects.toThrow()
    expect(onFailure.mock.calls).toMatchObject([[{ store: 'replica', operation: 'open' }]])
  })

  test('refuses an observer that would miss failures, and accepts one beside that of its log', async () => {
    const observer = { onOpen: vi.fn() }
    const observed = () => new MemoryLog({ observer: { onFailure: vi.fn() } })
    await expect(open(new MemoryLog(), { observer })).rejects.toThrow('Pass it when you open the log')
    await expect(open(observed(), { observer: [observer] as never })).rejects.toThrow('Invalid observer')
    await using _replica = await open(observed(), { observer })
    expect(observer.onOpen.mock.calls).toMatchObject([[{ store: 'replica' }]])
  })
})
