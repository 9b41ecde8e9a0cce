import type { LogStore } from 'holdfast'
import { type Ballot, compareBallots, PaxosStorage, zeroBallot } from 'holdfast/paxos'

export type Entry = [key: string, value: string]

/** An acceptor of sequence Paxos. After a failed write, discard it and reopen its log. */
export class Acceptor {
  /** Entries are stored as CBOR. So is the snapshot, which has the last compacted entry of each key. */
  readonly storage: PaxosStorage<Entry, Entry[]>

  constructor(log: LogStore) {
    this.storage = new PaxosStorage({ log })
  }

  /** Promises to refuse lower ballots, and returns what it has accepted. Returns `undefined` if it refuses. */
  async prepare(ballot: Ballot) {
    if (compareBallots(ballot, this.storage.getPromise() ?? zeroBallot) < 0) return undefined
    const accepted = this.read()
    await this.storage.batch(() => this.storage.setPromise(ballot))
    return accepted
  }

  /** Stores the leader's log from index `from` to its end. Returns whether it has accepted the entries. */
  async accept(ballot: Ballot, from: number, entries: Entry[]): Promise<boolean> {
    const { storage } = this
    // A new leader replaces all that is undecided. Then it only appends, so a late message erases nothing.
    const expected = isSame(ballot, storage.getAcceptedRound()) ? storage.nextIndex : storage.getDecidedIdx()
    if (!isSame(ballot, storage.getPromise()) || from !== expected) return false
    await storage.batch(() =>
      storage.writeAtomically([
        { kind: 'setAcceptedRound', ballot },
        { kind: 'appendOnPrefix', from, entries },
      ]),
    )
    return true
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
