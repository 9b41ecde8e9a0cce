/** Third-party consensus engines with a common interface. */
export * from './engine.ts'
export { EtcdRaftFactory, startEtcdRaft } from './etcd-raft.ts'
