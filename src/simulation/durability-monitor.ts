/** Checks the disks of a user's engine against what its nodes say: their claims, elections and commits. */
import { LogNotFoundError } from '../base/index.ts'
import type { LogStore } from '../log/index.ts'
import { PaxosStorage } from '../paxos/index.ts'
import { RaftStorage } from '../raft/index.ts'
import { type Claim, type DurableStore, formatBreach, type RaftClaim } from './claims.ts'
import type { EngineReport } from './engine.ts'
import type { EngineHistory } from './engine-history.ts'
import { formatMessage, formatTerm } from './engine-history.ts'
import type { Environment } from './host.ts'

/** A node's host, as this monitor sees it. */
interface MonitoredNode {
  readonly id: number
  readonly world: Environment<MonitoredNode> & {
    readonly history: EngineHistory
    readonly report: EngineReport
  }
  readonly durable: DurableStore
  readonly storage: RaftStorage<unknown> | PaxosStorage<unknown> | undefined
}

const maxMessageLength = 600

export class DurabilityMonitor {
  readonly #host: MonitoredNode
  /** The claim with the most entries in the latest term. It must hold for as long as that term lasts. */
  #longestClaim: RaftClaim | undefined

  constructor(host: MonitoredNode) {
    this.#host = host
  }

  checkSend(claim: Claim, to: number, message: Uint8Array): void {
    const { id, world, durable, storage } = this.#host
    countClaim(world.report, claim)
    const complete = 'term' in claim ? this.#withEntryTerms(claim, to) : claim
    const breach = durable.findBreach(complete, storage instanceof PaxosStorage ? storage : undefined)
    if (breach) {
      const text = `to node ${to}: ${formatMessage(message, maxMessageLength)}`
      world.history.blame(id, formatBreach(complete, breach, text))
    } else if ('term' in complete) this.#checkEarlierClaim(complete)
  }

  /** Applies only to Raft, because a Paxos node may call itself the leader before it has its promises. */
  checkElection(term: number): void {
    const { storage } = this.#host
    if (!(storage instanceof RaftStorage)) return
    const { currentTerm, votedFor } = storage.hardState ?? {}
    const claim = { term, vote: currentTerm === term ? votedFor : undefined }
    const offense = `became the leader in term ${term} with the durable votes of`
    this.#checkQuorum(offense, (store) => store.findBreach(claim) === undefined)
  }

  /** Does nothing if the engine encodes commands in a way that hides their text. */
  checkCommit(verb: 'applied' | 'acknowledged', command: string): void {
    const { storage } = this.#host
    const entry = storage && findEntry(storage.logStore, command)
    if (entry === undefined) return
    const offense = `${verb} ${command} while it was durable on`
    this.#checkQuorum(offense, (store) => store.hasEntry(entry.index, entry.bytes))
  }

  #checkQuorum(offense: string, counts: (store: DurableStore) => boolean): void {
    const { id, world } = this.#host
    const quorum = Math.floor(world.hosts.size / 2) + 1
    const ids: number[] = []
    for (const host of world.hosts.values()) {
      try {
        if (counts(host.durable) && ids.push(host.id) === quorum) return
      } catch (error) {
        // The node has not completed its first start.
        if (!(error instanceof LogNotFoundError)) throw error
      }
    }
    const nodes = ids.length === 0 ? 'no node' : `only node ${ids.join(' and node ')}`
    world.history.blame(id, `${offense} ${nodes}, but a majority is ${quorum} of ${world.hosts.size}`)
  }

  /** An index alone would be satisfied by a conflicting entry. The leader's log tells which one it stands for. */
  #withEntryTerms(claim: RaftClaim, to: number): RaftClaim {
    const { hosts, history } = this.#host.world
    const leader = history.leaders.get(formatTerm(claim.term)) === to ? hosts.get(to)?.storage : undefined
    if (!(leader instanceof RaftStorage) || leader.hardState?.currentTerm !== claim.term) return claim
    const { log } = leader
    const complete = (index: RaftClaim['entries']) =>
      typeof index === 'number' && log.purgeBoundary.index <= index && index <= log.lastIndex
        ? { index, term: log.term(index) }
        : index
    return { ...claim, entries: complete(claim.entries), snapshot: complete(claim.snapshot) }
  }

  /** The leader keeps counting an acknowledgement, so a delayed message must not make the node truncate its log. */
  #checkEarlierClaim(claim: RaftClaim): void {
    const { id, world, durable } = this.#host
    const earlier = this.#longestClaim
    const breach = earlier && durable.findBreach(earlier)
    const offense = 'removed entries that it had acknowledged earlier in the same term'
    if (breach) world.history.blame(id, formatBreach(earlier, { ...breach, offense }))
    const lengthOf = ({ entries = 0 }: RaftClaim): number =>
      typeof entries === 'number' ? entries : entries.index
    if (earlier === undefined || (claim.term - earlier.term || lengthOf(claim) - lengthOf(earlier)) > 0)
      this.#longestClaim = { term: claim.term, entries: claim.entries }
  }
}

/** Returns the last entry that contains the text of `command`. */
function findEntry(log: LogStore, command: string): { index: number; bytes: Uint8Array } | undefined {
  for (let index = log.nextIndex - 1; index >= log.firstIndex; index--) {
    const bytes = log.get(index)
    if (bytes && Buffer.from(bytes).includes(command)) return { index, bytes }
  }
  return undefined
}

function countClaim(report: EngineReport, claim: Claim): void {
  const [vote, round] = 'term' in claim ? [claim.vote] : [claim.promise, claim.acceptedRound]
  report.claims += 1
  if (vote !== undefined) report.voteClaims += 1
  if ((claim.entries ?? round) !== undefined) report.entryClaims += 1
  if (claim.snapshot !== undefined) report.snapshotClaims += 1
}
