// The core of @coaty/consensus.raft, a port of etcd's raft library. It performs no I/O.
// This file loads it, and converts between its types and Holdfast's.
import { createRequire, Module } from 'node:module'
import type * as node from '@coaty/consensus.raft/ported/node.js'
import type * as raft from '@coaty/consensus.raft/ported/raft.js'
import type * as raftpb from '@coaty/consensus.raft/ported/raftpb/raft.pb.js'
import type * as rawnode from '@coaty/consensus.raft/ported/rawnode.js'
import type * as storage from '@coaty/consensus.raft/ported/storage.js'
import { CompactedError, UnavailableError } from 'holdfast'
import type { EtcdRaftStorage, RaftEntry } from 'holdfast/raft'

const require = createRequire(import.meta.url)

// The core imports one constant from the package's controller, which would load an MQTT client and SQLite.
const controller = new Module(require.resolve('@coaty/consensus.raft/non-ported/raft-controller'))
require.cache[controller.id] = Object.assign(controller, { loaded: true, exports: { emptyRaftData: null } })

const load = <Exports>(name: string): Exports => require(`@coaty/consensus.raft/ported/${name}`)

const core = load<typeof raft>('raft')
const { RawNode } = load<typeof rawnode>('rawnode')
const { ErrCompacted, ErrSnapshotTemporarilyUnavailable, ErrUnavailable } = load<typeof storage>('storage')
const types = load<typeof raftpb>('raftpb/raft.pb')

export const { StateType } = core
export const { SnapshotStatus } = load<typeof node>('node')
export const { Message, MessageType } = types

export type Message = raftpb.Message
export type Ready = node.Ready
export type Snapshot = raftpb.Snapshot

/** The engine measures its entries with JSON.stringify, which would spell out every byte of a Uint8Array. */
export const toEngineData = (data: Uint8Array) => Buffer.from(data).toString('latin1')

/** A leader begins its term with an entry that has no data. */
export const toStoredEntry = ({ index, term, data }: raftpb.Entry): RaftEntry =>
  data === null
    ? { index, term, kind: 'noop' }
    : { index, term, kind: 'command', data: Buffer.from(data, 'latin1') }

const toEngineEntry = ({ index, term, data }: RaftEntry) =>
  new types.Entry({ index, term, data: data && toEngineData(data) })

/** @param onNoSnapshot Called when the engine needs a snapshot, and the storage has none that is usable. */
export function createEngine(
  id: number,
  ids: readonly number[],
  etcd: EtcdRaftStorage<Uint8Array, unknown>,
  applied: number,
  onNoSnapshot: () => void,
) {
  const confState = new types.ConfState({ voters: ids.map(String) })
  const config = new core.RaftConfig({
    id: `${id}`,
    storage: toEngineStorage(etcd, confState, onNoSnapshot),
    applied,
    electionTick: 10,
    heartbeatTick: 1,
    // A follower that was cut off must not depose the leader, and a leader that is cut off must step down.
    preVote: true,
    checkQuorum: true,
    maxSizePerMsg: 1_000_000,
    maxInflightMsgs: 16,
  })
  return RawNode.NewRawNode(config)
}

/** The engine follows Go, so it expects pairs of a result and an error. */
function toEngineStorage(
  etcd: EtcdRaftStorage<Uint8Array, unknown>,
  confState: raftpb.ConfState,
  onNoSnapshot: () => void,
): storage.Storage {
  const attempt = <T>(empty: T, read: () => T): [T, Error | null] => {
    try {
      return [read(), null]
    } catch (error) {
      if (error instanceof CompactedError) return [empty, new ErrCompacted()]
      if (error instanceof UnavailableError) return [empty, new ErrUnavailable()]
      throw error
    }
  }
  // The engine asks for a snapshot synchronously, so the node adds the bytes when it sends the message.
  const snapshot = () => {
    const { metadata, info } = etcd.snapshot()
    return new types.Snapshot({ data: info, metadata: { ...metadata, confState } })
  }
  const { hardState } = etcd.initialState()
  const vote = `${hardState.vote || ''}`
  return {
    InitialState: () => [new types.HardState({ ...hardState, vote }), confState, null],
    Entries: (...range) => attempt([], () => etcd.entries(...range).map(toEngineEntry)),
    Term: (index) => attempt(0, () => etcd.term(index)),
    FirstIndex: () => [etcd.firstIndex(), null],
    LastIndex: () => [etcd.lastIndex(), null],
    Snapshot() {
      const [found, error] = attempt(new types.Snapshot(), snapshot)
      if (error === null) return [found, null]
      onNoSnapshot()
      // The engine compares this error with `typeof`, so it recognizes the class but not an instance.
      return [found, ErrSnapshotTemporarilyUnavailable as unknown as Error]
    },
  }
}
