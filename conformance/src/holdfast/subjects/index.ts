/**
 * Adapters for stores that implement Holdfast's `LogStore`. To add a storage kind, create a subject in
 * this folder and list its name in `core/adapter.ts`.
 * @module holdfast/conformance/holdfast
 */
import type { Adapter } from '../../core/adapter.ts'
import { acceptorSubject } from './acceptor.ts'
import { logSubject, type OpenLog } from './log.ts'
import { paxosSubject } from './paxos.ts'
import { raftSubject } from './raft.ts'

export type { Environment } from '../../core/subject.ts'
export type { OpenLog }

/**
 * Creates an adapter that tests a `LogStore` directly and as the backend of Paxos storage, an acceptor and
 * Raft storage. Sets `syncsOnOpen` and `detectsCorruption`.
 *
 * @param name The store's name in reports.
 * @param open Opens the log in a directory, creating it if necessary.
 */
export function logAdapter(name: string, open: OpenLog): Adapter {
  return {
    name,
    syncsOnOpen: true,
    detectsCorruption: true,
    subjects: {
      log: logSubject(open),
      paxos: paxosSubject(open),
      acceptor: acceptorSubject(open),
      raft: raftSubject(open),
    },
  }
}
