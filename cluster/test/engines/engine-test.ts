import { existsSync } from 'node:fs'
import type { Protocol } from 'holdfast/internal'
import { describe, test } from 'vitest'
import { isFullRun } from '../../../test/support/repetitions.ts'

const hasRaft = existsSync('cluster/dist/engines/etcd-raft.wasm')
const hasPaxos = existsSync('cluster/dist/engines/omnipaxos.wasm')

/** Declares a test that is skipped if the WebAssembly engine is missing. Building the engine requires Go. */
export const engineTest = test.skipIf(!hasRaft)

/** Like {@link engineTest}, for OmniPaxos. Building it requires Rust. */
export const paxosTest = test.skipIf(!hasPaxos)

/** Like {@link engineTest}, for a test that runs both engines. */
export const bothEnginesTest = test.skipIf(!hasRaft || !hasPaxos)

/** Declares the same tests once for each protocol. They are skipped if that protocol's engine is missing. */
export function forEachProtocol(declare: (protocol: Protocol, test: typeof engineTest) => void): void {
  describe('raft', () => declare('raft', engineTest))
  describe('paxos', () => declare('paxos', paxosTest))
}

/** Like {@link forEachProtocol}, for costly tests. Only a full run repeats them with the protocol that is not `usual`. */
export function forProtocol(usual: Protocol, declare: Parameters<typeof forEachProtocol>[0]): void {
  if (isFullRun) forEachProtocol(declare)
  else describe(usual, () => declare(usual, usual === 'raft' ? engineTest : paxosTest))
}
