/** Paxos storage as the log of a replica. */
import { UnavailableError } from '../../base/index.ts'
import type { PaxosStorage } from '../../paxos/index.ts'
import type { LogId } from '../../raft/index.ts'
import type { ApplyEntry } from '../core/check-batch.ts'
import { noteCluster, readCluster } from './cluster-note.ts'
import type { ReplicatedLog } from './replicated-log.ts'

/**
 * The log of `paxos`, whose entries are what the state machine's codec decodes. Its index 0 is the replica's index 1, so that its
 * decided index, which is the one after the last decided entry, is the index to tell `Replica.committed`. Its entries have no terms:
 * all are of term 0, and that log and state agree on an entry cannot be checked by it.
 *
 * OmniPaxos sends snapshots itself and stores them through `setSnapshot`; a replica's snapshot goes to the state machine, and the log
 * is told by {@link ReplicatedLog.install}.
 */
export function paxosReplicatedLog(paxos: PaxosStorage<Uint8Array>): ReplicatedLog {
  const { log } = paxos
  const { name } = log
  const purge = ({ index }: LogId): void => {
    const decided = Math.max(index, paxos.getDecidedIdx())
    paxos.writeAtomically([
      { kind: 'setDecidedIdx', index: decided },
      { kind: 'trim', upTo: index },
      { kind: 'setCompactedIdx', index: Math.max(index, paxos.getCompactedIdx()) },
    ])
  }
  return {
    name,
    get purgeBoundary() {
      return { index: log.firstIndex, term: 0 }
    },
    get lastIndex() {
      return log.nextIndex
    },
    get durableIndex() {
      return log.durableIndex
    },
    get committedIndex() {
      return Math.min(paxos.getDecidedIdx(), log.nextIndex)
    },
    get clusterId() {
      return readCluster(log)
    },
    attach: () => undefined,
    flushed: () => log.write([]),
    commit(index) {
      if (index > paxos.getDecidedIdx()) paxos.setDecidedIdx(index)
    },
    term(index) {
      const lastIndex = log.nextIndex
      if (index <= lastIndex) return 0
      throw new UnavailableError(
        { index, lastIndex },
        `Cannot tell the term of index ${index}: log "${name}" ends at ${lastIndex}`,
      )
    },
    entries(from, through, limit) {
      const entries: ApplyEntry[] = []
      let bytes = 0
      for (let index = from; index <= through && entries.length < limit.entries; index++) {
        const [command] = paxos.getEntries(index - 1, index)
        if (command === undefined) break
        bytes += command.length
        if (entries.length > 0 && bytes > limit.bytes) break
        entries.push({ index, term: 0, command })
      }
      return entries
    },
    purge,
    /** A promise does not depend on the log. */
    checkInstall: () => undefined,
    install(id) {
      purge(id)
      paxos.flush()
    },
    bind: (clusterId) => noteCluster(log, clusterId),
    close: () => paxos.close(),
    abandon: () => log.simulateCrash(),
  }
}
