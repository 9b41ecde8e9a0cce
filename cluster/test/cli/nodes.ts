/** Node fixtures for the command-line tests. */
import { join } from 'node:path'
import type { StoreObserver } from 'holdfast'
import {
  type ApplyResult,
  type Command,
  FileStateMachine,
  type KeyValueStore,
  type LmdbStateMachine,
} from 'holdfast/kv'
import { type HardState, RaftStorage } from 'holdfast/raft'
import { encodeCommand } from '../../../src/state/kv/index.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { Replica, raftLog } from '../../src/replica/index.ts'
import { replicaEntry } from './replica-entry.ts'

export interface NodeFixture {
  readonly directory: string
  readonly storage: RaftStorage
  readonly replica: Replica<Command, ApplyResult>
  readonly machine: KeyValueStore
  /** Appends, commits and applies `count` entries. */
  add(count: number): Promise<void>
  close(): Promise<void>
}

export interface NodeOptions {
  readonly directory?: string
  readonly Machine?: typeof FileStateMachine | typeof LmdbStateMachine | undefined
  readonly hardState?: HardState
  /** The machine's directory. Outside the node's, it is like a database that the tools cannot copy. */
  readonly state?: string
  readonly observer?: StoreObserver
  readonly snapshotAfterBytes?: number
}

/** Starts a node with Raft storage and a state machine in `state/`. Entry 3 is a membership change. */
export async function startNode({
  directory = join(temporaryDirectory(), 'node-1'),
  Machine = FileStateMachine,
  hardState = { currentTerm: 2, votedFor: 'node-2' },
  state = join(directory, 'state'),
  observer,
  snapshotAfterBytes,
}: NodeOptions = {}): Promise<NodeFixture> {
  const storage = RaftStorage.open(directory, { create: true, name: 'log', observer })
  storage.saveSync({ hardState })
  const machine = new Machine(state, { name: storage.name, observer })
  const replica = await Replica.open({
    log: raftLog(storage),
    snapshots: storage.snapshots,
    machine,
    observer,
    snapshotAfterBytes,
  })
  const add = async (count: number): Promise<void> => {
    const next = storage.log.lastIndex + 1
    const entries = Array.from({ length: count }, (_, at) => entryAt(next + at))
    await storage.save({ entries })
    replica.committed(next + count - 1)
    await replica.read(next + count - 1, () => undefined)
  }
  return {
    directory,
    storage,
    replica,
    machine,
    add,
    close: () => replica.close().finally(() => storage.close()),
  }
}

function entryAt(index: number) {
  if (index === 3)
    return {
      index,
      term: 2,
      kind: 'config',
      data: replicaEntry(index, [Buffer.from('node-1 node-2')], true),
    } as const
  const command = {
    kind: 'put',
    key: Buffer.from(`key-${index}`),
    value: Buffer.from(`value ${index}.`),
  } as const
  return { index, term: 2, kind: 'command', data: replicaEntry(index, [encodeCommand(command)]) } as const
}

/** Returns the directory of a stopped node with entries 16 to 30, a snapshot at index 20, and 29 keys. */
export async function stoppedNode(options?: NodeOptions): Promise<string> {
  const { directory, replica, add, close } = await startNode(options)
  await add(20)
  await replica.takeSnapshot()
  replica.purge(15)
  await add(10)
  await close()
  return directory
}
