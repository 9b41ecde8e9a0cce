/** Takes the engine's place in a configuration of one, which OmniPaxos does not support. */
import assert from 'node:assert/strict'
import type { OmniPaxos, OmniPaxosOptions } from '../engines/index.ts'

/** A sole voter is its own quorum, so whatever it has accepted is decided once it is durable. */
export function startSoleVoter({ id, configurationId, storage }: OmniPaxosOptions): OmniPaxos {
  const ballot = { configId: configurationId, n: (storage.getPromise()?.n ?? 0) + 1, priority: 0, pid: 1 }
  const isStopped = (): boolean => storage.getStopsign() !== undefined
  const accept = (write: () => void): boolean => {
    if (isStopped()) return false
    write()
    storage.setDecidedIdx(storage.nextIndex + Number(isStopped()))
    return true
  }
  const append = (entry: Uint8Array): boolean => accept(() => storage.appendEntries([entry]))
  const hasNoPeers = (): never => assert.fail('a sole voter has no peers')

  storage.writeAtomically([
    { kind: 'setPromise', ballot },
    { kind: 'setAcceptedRound', ballot },
    { kind: 'setDecidedIdx', index: storage.nextIndex + Number(isStopped()) },
  ])
  // The member leads only once this entry is applied, and by then its term is durable.
  append(new Uint8Array())
  return {
    leader: () => id,
    tick: () => undefined,
    campaign: () => undefined,
    sessionChanged: hasNoPeers,
    receive: hasNoPeers,
    append,
    reconfigure: (stopSign) => accept(() => storage.setStopsign(stopSign)),
  }
}
