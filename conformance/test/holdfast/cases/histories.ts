/** All history-based cases, keyed by storage kind. */
import type { Kind } from '../../../src/core/adapter.ts'
import type { NamedCase } from './case.ts'
import { logCases } from './log.ts'
import { paxosCases } from './paxos.ts'
import { raftCases } from './raft.ts'
import { stateMachineCases } from './state-machine.ts'

export const histories: Readonly<Partial<Record<Kind, readonly NamedCase[]>>> = {
  log: logCases,
  paxos: paxosCases,
  raft: raftCases,
  'state-machine': stateMachineCases,
}
