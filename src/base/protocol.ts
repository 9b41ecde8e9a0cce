import { invalidArgument } from './arguments.ts'

/** A consensus protocol: Raft as in etcd's raft library, or Paxos as in OmniPaxos. */
export type Protocol = 'raft' | 'paxos'

export function resolveProtocol(protocol: unknown = 'raft'): Protocol {
  if (protocol === 'raft' || protocol === 'paxos') return protocol
  throw invalidArgument('protocol', '"raft" or "paxos"', protocol)
}
