/** Third-party consensus engines, compiled to WebAssembly. */
export * from './engine.ts'
export { EngineFailedError } from './errors.ts'
export { EtcdRaftFactory, type EtcdRaftOptions, startEtcdRaft } from './etcd-raft.ts'
export { loadOmniPaxos, type OmniPaxos, type OmniPaxosOptions, type StartOmniPaxos } from './omnipaxos.ts'
export { decodeRaftMessage, raftMessageTypes } from './raft-message.ts'
