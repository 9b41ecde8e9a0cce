import type { LogStore } from 'holdfast'
import { type Ballot, compareBallots, PaxosStorage, zeroBallot } from 'holdfast/paxos'

export type Entry = [key: string, value: string]

/** The leader's log from the index `from` on. */
export interface Accept {
  readonly ballot: Ballot
  readonly from: number
  readonly entries: Entry[]
  /** The length of the leader's whole log when it sent the message. */
  readonly end: number
}

/** An acceptor of sequence Paxos. After a failed write, discard it and reopen its log. */
export class Acceptor {
  /** Entries are stored as CBOR. So is the snapshot, which has the last compacted entry of each key. */
  readonly storage: PaxosStorage<Entry, Entry[]>

  constructor(log: LogStore) {
    this.storage = new PaxosStorage({ log })
  }

  /** Promises to refuse lower ballots, and returns what it has accepted. Returns `undefined` if it refuses. */
  prepare(ballot: Ballot) {
    return this.#reply(() => {
      if (compareBallots(ballot, this.storage.getPromise() ?? zeroBallot) < 0) return undefined
      this.storage.setPromise(ballot)
      return this.read()
    })
  }

  /** Stores the leader's log from the index `from` to its end. Returns whether it has accepted the entries. */
  accept({ ballot, from, entries, end }: Accept): Promise<boolean> {
    const { storage } = this
    return this.#reply(() => {
      // With only a part of the leader's log, this node could win the next election and lack a chosen entry.
      if (from + entries.length !== end) return false
      // A new leader replaces all that is undecided. Then it only appends, so a late message erases nothing.
      const expected = isSame(ballot, storage.getAcceptedRound())
        ? storage.nextIndex
        : storage.getDecidedIdx()
      if (!isSame(ballot, storage.getPromise()) || from !== expected) return false
      storage.writeAtomically([
        { kind: 'setAcceptedRound', ballot },
        { kind: 'appendOnPrefix', from, entries },
      ])
      return true
    })
  }

  /**
   * Resolves to the result of `work` once all that it has read or written is durable. A reply that was computed
   * after the flush could show the writes of a later call, which are not.
   */
  #reply<Reply>(work: () => Reply): Promise<Reply> {
    return this.storage.batch(work)
  }

  /** Learns that the leader's entries below `index` are decided. Deferred, because a leader can repeat it. */
  decide(ballot: Ballot, index: number): void {
    const { storage } = this
    const isCurrent = isSame(ballot, storage.getPromise()) && isSame(ballot, storage.getAcceptedRound())
    if (isCurrent && index > storage.getDecidedIdx())
      storage.setDecidedIdx(Math.min(index, storage.nextIndex))
  }

  /** Replaces the decided entries with a snapshot. Deferred: a crash keeps all three changes or none. */
  compact(): void {
    const { snapshot, compacted, decided } = this.read()
    const values = new Map([...snapshot, ...this.storage.getEntries(compacted, decided)])
    this.storage.writeAtomically([
      { kind: 'setSnapshot', snapshot: [...values] },
      { kind: 'setCompactedIdx', index: decided },
      { kind: 'trim', upTo: decided },
    ])
  }

  read() {
    const { storage } = this
    return {
      round: storage.getAcceptedRound() ?? zeroBallot,
      decided: storage.getDecidedIdx(),
      compacted: storage.getCompactedIdx(),
      snapshot: storage.getSnapshot() ?? [],
      entries: storage.getSuffix(storage.getCompactedIdx()),
    }
  }
}

const isSame = (ballot: Ballot, stored = zeroBallot): boolean => compareBallots(ballot, stored) === 0
