// The core of @coaty/consensus.raft, a port of etcd's raft library. It performs no I/O.
import { createRequire, Module } from 'node:module'
import type * as node from '@coaty/consensus.raft/ported/node.js'
import type * as raft from '@coaty/consensus.raft/ported/raft.js'
import type * as raftpb from '@coaty/consensus.raft/ported/raftpb/raft.pb.js'
import type * as rawnode from '@coaty/consensus.raft/ported/rawnode.js'
import type * as storage from '@coaty/consensus.raft/ported/storage.js'

const require = createRequire(import.meta.url)

// The core imports one constant from the package's controller, which would load an MQTT client and SQLite.
const controller = new Module(require.resolve('@coaty/consensus.raft/non-ported/raft-controller'))
require.cache[controller.id] = Object.assign(controller, { loaded: true, exports: { emptyRaftData: null } })

const load = <Exports>(name: string): Exports => require(`@coaty/consensus.raft/ported/${name}`)

export const { RaftConfig, StateType } = load<typeof raft>('raft')
export const { RawNode } = load<typeof rawnode>('rawnode')
export const { SnapshotStatus } = load<typeof node>('node')
export const { ErrCompacted, ErrUnavailable } = load<typeof storage>('storage')
export const { ConfState, Entry, HardState, Message, MessageType, Snapshot } =
  load<typeof raftpb>('raftpb/raft.pb')

export type ConfState = raftpb.ConfState
export type Message = raftpb.Message
export type Ready = node.Ready
export type Snapshot = raftpb.Snapshot
export type Storage = storage.Storage
