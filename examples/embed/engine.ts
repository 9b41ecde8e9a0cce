// The core of @coaty/consensus.raft, a port of etcd's raft library. It performs no I/O.
import { createRequire } from 'node:module'

const require = createRequire(import.meta.url)

// The core imports one constant from the package's controller, which would load an MQTT client and SQLite.
const controller = require.resolve('@coaty/consensus.raft/non-ported/raft-controller')
require.cache[controller] = { id: controller, loaded: true, exports: { emptyRaftData: null } }

const load = (name) => require(`@coaty/consensus.raft/ported/${name}`)

export const { RaftConfig, StateType } = load('raft')
export const { RawNode } = load('rawnode')
export const { SnapshotStatus } = load('node')
export const { ErrCompacted, ErrUnavailable } = load('storage')
export const { ConfState, Entry, HardState, Message, MessageType, Snapshot } = load('raftpb/raft.pb')
