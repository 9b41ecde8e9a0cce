/**
 * Checks the stores of a user's engine against the invariants on which the proofs of Raft and Paxos rest. A bug
 * breaks one of them long before a rare sequence of faults turns it into a lost command.
 *
 * Each check examines a state that a power failure of all nodes could leave: either the durable one, or the one
 * in which every write so far has survived.
 */
import { LogNotFoundError } from '../../base/index.ts'
import { type Claim, compareTerms, formatTerm, lastClaimedIndex, type Term } from '../hosts/claims.ts'
import { formatBreach } from '../hosts/durable-store.ts'
import { formatEntry, isSameEntry, type StoredEntry, type StoredState } from '../hosts/stored-state.ts'
import type { EngineHistory } from './engine-history.ts'
import type { Subject } from './explanation.ts'
import { formatMessage } from './node-events.ts'
import type { StoredNode } from './store-watcher.ts'

/** An entry, and the term in which it was acknowledged or by which it was committed. */
interface Position {
  readonly index: number
  readonly entry: StoredEntry | undefined
  readonly term: Term
}

type States = readonly (readonly [id: number, state: StoredState])[]

const maxComparedEntries = 16
const atomicityAdvice = 'Even if the next write restores it, a crash can come first'

export class SafetyMonitor {
  readonly #nodes: ReadonlyMap<number, StoredNode>
  readonly #history: EngineHistory
  readonly #checkedClaims = new Set<string>()
  /** The last entry that each node has acknowledged in its latest term. */
  readonly #acknowledged = new Map<number, Position>()
  readonly #commits: Position[] = []
  #highestRound: Term | undefined
  /**
   * Whether the engine is known to start each leader from the most up-to-date log of a majority, as Raft
   * does. This does not hold for a variant of Paxos that merges the logs entry by entry.
   */
  #areLogsRanked = false

  constructor(nodes: ReadonlyMap<number, StoredNode>, history: EngineHistory) {
    this.#nodes = nodes
    this.#history = history
  }

  get #quorum(): number {
    return (this.#nodes.size >> 1) + 1
  }

  checkSend(node: StoredNode, claim: Claim, to: number, message: Uint8Array): void {
    const key = JSON.stringify([node.id, to, claim], (_, value) =>
      value?.index ? [value.index, value.term] : value,
    )
    if (this.#checkedClaims.has(key)) return
    this.#checkedClaims.add(key)
    const last = lastClaimedIndex(claim)
    const breach = node.durable.findBreach(claim, node.open)
    if (breach) {
      const text = `to node ${to}: ${formatMessage(message)}`
      this.#history.blame('Durability', { id: node.id, index: last }, formatBreach(claim, breach, text))
    } else if ('term' in claim) {
      this.#areLogsRanked = true
      if (last && this.#history.leaders.get(formatTerm(claim.term)) === to)
        this.#checkAcknowledgement(node, to, claim.term, last)
    } else if (claim.acceptedRound) {
      const { acceptedRound, promise = acceptedRound, entries } = claim
      this.#areLogsRanked ||= compareTerms(promise, acceptedRound) > 0
      this.#checkRound(node, acceptedRound)
      if (entries) this.#checkAcknowledgement(node, to, acceptedRound, entries - 1)
    }
  }

  /**
   * Checks that a write has not removed an entry that must be kept. A node may remove an entry that it has
   * acknowledged only if a later term can have had a leader. If it lacks the last committed entry, the other
   * nodes must still keep that entry safe.
   */
  checkWrite({ id, open }: StoredNode): void {
    const [claimed, committed] = [this.#acknowledged.get(id), this.#commits.at(-1)]
    if (open && claimed && !holds(open, claimed)) {
      this.#acknowledged.delete(id)
      const offense = `removed ${formatEntryAt(claimed)}, which it had acknowledged in ${formatTerm(claimed.term)}`
      if (compareTerms(this.#majorityTerm(), claimed.term) <= 0)
        this.#history.blame('Durability', { id, index: claimed.index }, `${offense}. ${atomicityAdvice}`)
    }
    if (open && committed && !holds(open, committed))
      this.#checkCommitted(
        { id, election: open.term },
        `made a write after ${formatEntryAt(committed)} was committed`,
        committed,
        this.#states('written'),
      )
  }

  /** The counterpart for Paxos is `#checkRound`, because a node may call itself the leader before it has promises. */
  checkElection({ id, open }: StoredNode, term: Term): void {
    if (open === undefined || typeof term !== 'number') return
    const claim = { term, vote: open.term === term ? open.vote : undefined }
    const voters = this.#states('durable').filter(([, state]) => state.findOffense(claim) === undefined)
    const action = `became the leader in term ${term}`
    if (voters.length < this.#quorum)
      this.#history.blame(
        'Election Safety',
        { id, election: term },
        `${action} with the durable votes of ${this.#formatMinority(voters)}`,
      )
    const committed = this.#commits.findLast((commit) => compareTerms(commit.term, term) < 0)
    if (committed && open.term === term && !holds(open, committed))
      this.#history.blame(
        'Leader Completeness',
        { id, election: term, index: committed.index },
        `${action} without ${formatEntryAt(committed)}, which is committed`,
      )
  }

  checkCommit({ id, open }: StoredNode, verb: string, command: string): void {
    const from = (this.#commits.at(-1)?.index ?? -1) + 1
    for (const state of [...(open ? [open] : []), ...this.#states('written').map(([, other]) => other)])
      for (let index = Math.max(from, state.log.firstIndex); index < state.log.nextIndex; index++) {
        const entry = state.entry(index)
        if (!entry?.commands.includes(command)) continue
        const committed = { index, entry, term: this.#majorityTerm() }
        this.#commits.push(committed)
        this.#checkCommitted(
          { id, commands: [command] },
          `${verb} ${formatEntryAt(committed)}`,
          committed,
          this.#states('durable'),
        )
        return
      }
  }

  /** The first round that any node accepts needs no promises, because nothing was accepted before it. */
  #checkRound({ id }: StoredNode, round: Term): void {
    if (compareTerms(round, this.#highestRound ?? 0) <= 0) return
    const voters = this.#states('durable').filter(([, { term }]) => compareTerms(term, round) >= 0)
    if (this.#highestRound !== undefined && voters.length < this.#quorum)
      this.#history.blame(
        'Election Safety',
        { id, election: round },
        `accepted ${formatTerm(round)}, whose leader has the durable promises of ${this.#formatMinority(voters)}`,
      )
    this.#highestRound = round
  }

  /**
   * Checks that the acknowledged entries on the node's disk match the leader's log. Checking the index alone
   * is not enough, because a log with conflicting entries can reach the same index.
   */
  #checkAcknowledgement(
    { id, durable: { state }, open }: StoredNode,
    to: number,
    term: Term,
    last: number,
  ): void {
    const earlier = this.#acknowledged.get(id)
    const from = earlier && compareTerms(earlier.term, term) === 0 ? earlier.index + 1 : 0
    if (last < from || compareTerms(state.term, term) !== 0) return
    this.#acknowledged.set(id, { index: last, entry: state.entry(last), term })
    const leader = this.#nodes.get(to)?.open
    if (!this.#areLogsRanked || !leader || compareTerms(leader.term, term) !== 0) return
    // A Paxos leader may send its log before it has stored that log itself.
    if (typeof term !== 'number' && compareTerms(leader.rank[0], term) !== 0) return
    for (let index = Math.max(from, last - maxComparedEntries); index <= last; index++) {
      const expected = { index, entry: leader.entry(index), term }
      if (expected.entry === undefined || holds(state, expected) || leader.isCompacted(index)) continue
      const rule = open && holds(open, expected) ? 'Durability' : 'Log Matching'
      this.#history.blame(
        rule,
        { id, index },
        `acknowledged ${formatEntryAt(expected)} to node ${to}, but its disk has ${formatEntry(state.entry(index))} there`,
      )
    }
  }

  /**
   * Checks that a majority holds the committed entry, and that no node without it could win an election. The
   * first condition does not imply the second: see figure 8 in Ongaro and Ousterhout 2014.
   */
  #checkCommitted(subject: Subject, action: string, committed: Position, states: States): void {
    const holders = states.filter(([, state]) => holds(state, committed))
    const blame = (rule: 'Commit Quorum' | 'Leader Completeness', problem: string, rival?: number): void => {
      this.#history.blame(
        rule,
        { ...subject, index: committed.index, rival },
        `${action}, and a crash now could leave ${problem}`,
      )
    }
    if (holders.length < this.#quorum) blame('Commit Quorum', `it on ${this.#formatMinority(holders)}`)
    if (!this.#areLogsRanked || holders.length === states.length) return
    const ranks = new Map(states.map(([other, { rank }]) => [other, rank]))
    for (const [rival, [term, length]] of ranks) {
      const votes = [...ranks.values()].filter(
        (rank) => (compareTerms(term, rank[0]) || length - rank[1]) >= 0,
      )
      if (votes.length >= this.#quorum && !holders.some(([holder]) => holder === rival))
        blame('Leader Completeness', `node ${rival} with a log that lacks it but can win an election`, rival)
    }
  }

  /** Returns the highest term that can have had a leader. */
  #majorityTerm(): Term {
    const terms = this.#states('written').map(([, { term }]) => term)
    return terms.sort(compareTerms).at(-this.#quorum) ?? 0
  }

  #states(kind: 'durable' | 'written'): States {
    return [...this.#nodes].flatMap(([id, node]): States => {
      try {
        return [[id, (kind === 'written' && node.open) || node.durable.state]]
      } catch (error) {
        // The node has not completed its first start.
        if (error instanceof LogNotFoundError) return []
        throw error
      }
    })
  }

  #formatMinority(states: States): string {
    const nodes = states.length === 0 ? 'no node' : `only node ${states.map(([id]) => id).join(' and node ')}`
    return `${nodes}, but a majority is ${this.#quorum} of ${this.#nodes.size}`
  }
}

function holds(state: StoredState, { index, entry }: Position): boolean {
  return isSameEntry(state.entry(index), entry) || state.isCompacted(index)
}

function formatEntryAt({ index, entry }: Position): string {
  return `${formatEntry(entry ?? { commands: [] })} at index ${index}`
}
