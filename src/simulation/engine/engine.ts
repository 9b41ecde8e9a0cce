/** The interface between a user's consensus engine and the simulation. */
import type { Clock, FileSystem } from '../../base/files/index.ts'
import type { Ballot } from '../../storage/paxos/index.ts'

/** Everything that one run of a node may use. The functions work without `this`. */
export interface EngineContext<Storage, Message> {
  /** The id of this node, one of {@link ids}. */
  readonly id: number
  /** The ids of all nodes, from 1 up. They never change. */
  readonly ids: readonly number[]
  /** The node's open store. It is empty at the first start, and then holds what the last crash left. */
  readonly storage: Storage
  /** The simulated disk that holds `storage` in `/store`, for any other files of the node. */
  readonly fileSystem: FileSystem
  /** Simulated monotonic time. The global timers and clocks follow it too. */
  readonly clock: Clock
  /** Returns a seeded number in [0, 1), as `Math.random` then does too. */
  readonly random: () => number
  /**
   * Checks the claim of `message`, and sends a structured clone of it, which has no prototypes. Messages may be
   * lost, duplicated and reordered.
   *
   * @param onReply Gets the first reply in place of `receive`. There is no timeout: if either message is lost, or
   *   this node restarts, it is never called.
   */
  readonly send: (to: number, message: Message, onReply?: (reply: Message) => unknown) => void
}

/**
 * One run of a node. An error that escapes from it, even as an unhandled rejection, ends the run as it would
 * end a process. After an injected disk error, the node is restarted. Otherwise, the simulation fails.
 */
export interface EngineNode<Message> {
  /**
   * Handles a message. The simulation does not wait for a returned promise.
   *
   * @param reply Sends an answer, for which `claims` gets `message` as the `request`.
   */
  receive(message: Message, from: number, reply: (answer: Message) => void): unknown
  /**
   * Proposes a unique command. Called only if {@link status} says that the node leads. Throw or reject to
   * refuse it. If a returned promise is fulfilled, that acknowledges the command, which must then never be lost.
   */
  propose(command: string): unknown
  /**
   * Performs a linearizable read, and returns the commands that the node has applied, as in {@link status}. They
   * must include every command that was acknowledged before the call, or that an earlier completed read has returned.
   * Called on followers too. Throw or reject to refuse it. A read may also stay pending forever.
   */
  read?(): readonly string[] | PromiseLike<readonly string[]>
  /** Called in every step, so it should be cheap. */
  status(): EngineStatus
  /** Called every 100 simulated milliseconds. */
  tick?(): unknown
  /** Called when the link to a peer comes up, at first and after either side was down or cut off. */
  connected?(peer: number): unknown
  /** Called in a clean restart. The store is closed once a returned promise is fulfilled. */
  close?(): unknown
}

/** The state of a node, as far as the checks need it. */
export interface EngineStatus {
  readonly isLeader: boolean
  /** The term or ballot in which the node leads. Ignored unless it does. */
  readonly term: number | Ballot | undefined
  /** All commands that the node has applied, in order, including those that it restored from a snapshot. It never shrinks. */
  readonly applied: readonly string[]
}

/** The seeds with which {@link simulateEngine} has passed, and event counters that show how much they have covered. */
export interface EngineReport {
  /** The seed of the first run. To repeat all runs, pass it as an option together with {@link seeds}. */
  seed: number
  /** The number of runs, which had consecutive seeds. */
  seeds: number
  /** Messages delivered. */
  messages: number
  /** Messages whose claims were checked. */
  claims: number
  /** The claims with a vote or a promise. */
  voteClaims: number
  /** The claims with entries or an accepted round. */
  entryClaims: number
  snapshotClaims: number
  /** Commands applied. */
  commands: number
  /** Commands for which `propose` returned a promise that was fulfilled. */
  acknowledged: number
  /** Reads that were answered, and so checked. */
  reads: number
  /** Terms that had a leader. */
  elections: number
  /** Power failures and kills. */
  crashes: number
  /** The crashes that interrupted a write, snapshot or recovery. */
  crashesInWrites: number
  /** Writes and flushes that were made to fail. */
  diskErrors: number
}

export type EngineCounts = Omit<EngineReport, 'seed' | 'seeds'>

export function emptyEngineCounts(): EngineCounts {
  return {
    messages: 0,
    claims: 0,
    voteClaims: 0,
    entryClaims: 0,
    snapshotClaims: 0,
    commands: 0,
    acknowledged: 0,
    reads: 0,
    elections: 0,
    crashes: 0,
    crashesInWrites: 0,
    diskErrors: 0,
  }
}
