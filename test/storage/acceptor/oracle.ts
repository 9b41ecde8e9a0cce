/**
 * Knows what each leader has proposed and what each node has acknowledged, and so what is chosen, without
 * asking `decide`. It checks stored states, replies and machines against that.
 */
import assert from 'node:assert/strict'
import {
  type Ballot,
  compareBallots,
  type PaxosMessage,
  type PromisedMessage,
  zeroBallot,
} from 'holdfast/paxos'
import { type StoredState, sizeOf } from './stored-state.ts'

interface Round {
  readonly ballot: Ballot
  /** The leader's whole log. */
  readonly log: string[]
  readonly adoptedLength: number
  /** By node. */
  readonly acknowledged: Map<number, number>
}

const keyOf = ({ n, priority, pid }: Ballot): string => `${n}.${priority}.${pid}`
export const isSame = (ballot: Ballot, other: Ballot): boolean => compareBallots(ballot, other) === 0
export const isAtLeast = (ballot: Ballot, other: Ballot): boolean => compareBallots(ballot, other) >= 0

const startsWith = (log: readonly string[], part: readonly string[], from = 0): boolean =>
  part.every((entry, offset) => entry === log[from + offset])

export class Oracle {
  readonly chosen: string[] = []
  /** For each chosen entry, the lowest ballot that has chosen it. */
  readonly #chosenIn: Ballot[] = []
  readonly #rounds = new Map<string, Round>()
  /** By node, the highest promise that it has announced. */
  readonly #promised = new Map<number, Ballot>()
  readonly #campaigns = new Set<string>()
  readonly #acceptQuorum: number
  readonly #maxUndecidedBytes: number

  /** @param maxUndecidedBytes The largest limit of any node. */
  constructor(acceptQuorum: number, maxUndecidedBytes: number) {
    this.#acceptQuorum = acceptQuorum
    this.#maxUndecidedBytes = maxUndecidedBytes
    this.#addRound(zeroBallot, [])
  }

  hasRound(ballot: Ballot): boolean {
    return this.#rounds.has(keyOf(ballot))
  }

  /** Returns the log of the leader of `ballot`, which the caller extends when that leader appends. */
  logOf(ballot: Ballot): string[] {
    return this.#round(ballot).log
  }

  /** Notes a candidate that has stored its round. `best` is the best log of its quorum. */
  noteLeader(state: StoredState, best: PromisedMessage | undefined): void {
    assert(best && isSame(best.ballot, state.round), 'a node leads without the promises of a quorum')
    const log = [...this.chosen.slice(0, state.from), ...state.entries]
    const isAdopted =
      log.length >= best.length && startsWith(this.logOf(best.round), log.slice(state.decided), state.decided)
    assert(isAdopted, 'a leader starts with another log than the best of its quorum')
    this.#addRound(state.round, log)
    this.#checkLeaders()
  }

  /** Checks a reply at the moment of its release, and learns from it. */
  noteReply(node: number, reply: PaxosMessage, durable: StoredState): void {
    const promise = reply.kind === 'refused' ? reply.promise : reply.ballot
    assert(isAtLeast(durable.promise, promise), `"${reply.kind}" leaves before its promise is durable`)
    if (reply.kind === 'prepare') {
      assert(!this.#campaigns.has(keyOf(promise)), 'two campaigns have one ballot')
      this.#campaigns.add(keyOf(promise))
    }
    if (isAtLeast(promise, this.#promised.get(node) ?? zeroBallot)) this.#promised.set(node, promise)
    if (reply.kind !== 'promised' && reply.kind !== 'accepted') return
    const round = reply.kind === 'promised' ? reply.round : reply.ballot
    assert(this.#keeps(durable, round, reply.length), `"${reply.kind}" leaves before its log is durable`)
    if (reply.kind === 'accepted') this.#acknowledge(node, this.#round(round), reply.length)
  }

  /** Checks what a running node has, or what it has recovered. */
  checkState(node: number, state: StoredState): void {
    const { promise, round, decided, length, from, entries } = state
    assert(isAtLeast(promise, this.#promised.get(node) ?? zeroBallot), 'a promise is lost')
    assert(isAtLeast(promise, round), 'a round is stored without its promise')
    assert(decided <= Math.min(length, this.chosen.length), 'an entry is decided, but not chosen')
    const undecided = entries.slice(decided - from)
    assert(
      startsWith(this.chosen, entries.slice(0, decided - from), from),
      'a decided entry is not the chosen one',
    )
    assert(startsWith(this.logOf(round), undecided, decided), 'an undecided entry is not that of its round')
    assert(
      isAtLeast(promise, this.#chosenIn[decided - 1] ?? zeroBallot),
      'a promise is below the round that has chosen a decided entry',
    )
    const { adoptedLength } = this.#round(round)
    assert(this.#keeps(state, round, adoptedLength), 'a round is stored without the whole adopted log')
    for (const { ballot, acknowledged } of this.#rounds.values())
      if (acknowledged.has(node))
        assert(this.#keeps(state, ballot, acknowledged.get(node) ?? 0), 'an acknowledged entry is lost')
    assert(sizeOf(undecided) <= this.#maxUndecidedBytes, 'the undecided entries exceed their limit')
  }

  /** Checks the buffer `[from, to)` of a node that is sent the log of `round`. */
  checkBuffer(round: Ballot, from: number, to: number): void {
    const log = this.logOf(round)
    // A sender can have decided entries beyond those of its round.
    const texts = Array.from({ length: to - from }, (_, at) => log[from + at] ?? this.chosen[from + at] ?? '')
    assert(sizeOf(texts) <= 2 * this.#maxUndecidedBytes, 'the buffer of a new round exceeds its bound')
  }

  /** Checks a machine that has applied `commands`, from the first `upTo` entries. */
  checkMachine(commands: readonly string[], upTo: number): void {
    assert(upTo <= this.chosen.length, 'a machine applies an entry that is not chosen')
    const expected = this.chosen.slice(0, upTo).filter((text) => text !== '')
    assert(commands.length === expected.length && startsWith(expected, commands), 'a machine has diverged')
  }

  /** Checks that the first `upTo` entries of a log are the chosen ones. */
  checkHasChosen({ from, entries, length }: StoredState, upTo: number): void {
    const hasChosen =
      length >= upTo && startsWith(this.chosen, entries.slice(0, Math.max(0, upTo - from)), from)
    assert(hasChosen, 'a machine on disk is durable before its entries')
  }

  /** A log may be given up only for a later round, or for a decided entry that proves a later round. */
  #keeps(state: StoredState, round: Ballot, length: number): boolean {
    if (!isSame(state.round, round)) return isAtLeast(state.round, round)
    return state.length >= length || !startsWith(this.chosen, this.logOf(round).slice(0, state.decided))
  }

  #acknowledge(node: number, { ballot, log, acknowledged }: Round, length: number): void {
    assert(length <= log.length, 'a node acknowledges more than its leader has')
    acknowledged.set(node, Math.max(length, acknowledged.get(node) ?? 0))
    const upTo = [...acknowledged.values()].sort((a, b) => b - a)[this.#acceptQuorum - 1] ?? 0
    for (const [index, entry] of log.slice(0, upTo).entries()) {
      this.chosen[index] ??= entry
      assert(this.chosen[index] === entry, 'two entries are chosen for one index')
      if (isAtLeast(this.#chosenIn[index] ?? ballot, ballot)) this.#chosenIn[index] = ballot
    }
    this.#checkLeaders()
  }

  #checkLeaders(): void {
    for (const { ballot, log, adoptedLength } of this.#rounds.values()) {
      const upTo = this.#chosenIn.findLastIndex((chosenIn) => !isAtLeast(chosenIn, ballot)) + 1
      const hasChosen = adoptedLength >= upTo && startsWith(log, this.chosen.slice(0, upTo))
      assert(hasChosen, 'a leader lacks an entry that an earlier round has chosen')
    }
  }

  #addRound(ballot: Ballot, log: string[]): void {
    this.#rounds.set(keyOf(ballot), { ballot, log, adoptedLength: log.length, acknowledged: new Map() })
  }

  #round(ballot: Ballot): Round {
    return this.#rounds.get(keyOf(ballot)) ?? assert.fail('a node has a round that nobody has led')
  }
}
