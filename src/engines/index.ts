/** Third-party consensus engines with a common interface. */
export * from './engine.ts'
export { EtcdRaftFactory, type EtcdRaftOptions, startEtcdRaft } from './etcd-raft.ts'
