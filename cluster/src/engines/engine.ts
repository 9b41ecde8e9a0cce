/**
 * Interface for a consensus engine that performs no I/O except reading its store. The engine returns batches
 * of work, and the caller persists state, sends messages, applies entries and drives the clock.
 */
import type { LogId, RaftEntry, RaftSave } from 'holdfast/raft'

/** The roles of a member in its engine. */
export const roles = ['follower', 'candidate', 'leader', 'precandidate'] as const

/** The role of a member in its engine. */
export type Role = (typeof roles)[number]

/** Effects of a membership change, in the order of etcd's `ConfChangeType`. */
export const memberChangeKinds = ['addVoter', 'remove', 'update', 'addLearner'] as const

/** The member ids that an engine knows. Learners receive the log but do not vote. */
export interface EngineMembers {
  readonly voters: readonly number[]
  readonly learners: readonly number[]
}

/**
 * Once a method throws {@link EngineFailedError}, all later calls throw it too. Discard the engine and start
 * a new one from the store.
 *
 * The engine copies no entry. It takes ownership of the buffers passed to it, and shares them with its results,
 * so nobody may change them afterward.
 */
export interface ConsensusEngine {
  /** Advances the logical clock by one tick. */
  tick(): void
  /** Starts an election immediately. */
  campaign(): void
  /**
   * Appends an entry. If a membership change is still unapplied, a second one becomes an empty entry.
   *
   * @returns `false` if it was dropped, because this member is not the leader or too much is uncommitted.
   */
  propose(data: Uint8Array, kind: 'command' | 'config'): boolean
  /**
   * Processes a message from a peer.
   *
   * @param snapshot The snapshot that was received with the message, if any.
   * @returns `false`, without any effect, if the message is malformed or refers to something that this member
   *   has never sent or received.
   */
  step(from: number, message: Uint8Array, snapshot?: LogId): boolean
  /** Requests a {@link ReadState}. The request may be lost, in which case retry with a new context. */
  readIndex(context: number): void
  /** Returns the next batch of work, if any. The caller must process every batch completely and in order. */
  ready(): Ready | undefined
  /** Acknowledges that the oldest outstanding {@link Ready.save} is durable. */
  saved(): void
  /** Applies a committed membership change. Must be called before {@link applied} acknowledges its entry. */
  changeMember(id: number, kind: (typeof memberChangeKinds)[number]): void
  /**
   * Returns a prefix of the entries in `[from, to)`, of about `maxBytes` at most, or `undefined` if the first is
   * only in the store.
   */
  entriesInMemory(from: number, to: number, maxBytes: number): readonly EngineEntry[] | undefined
  /** Acknowledges that the oldest outstanding {@link Ready.committed} batch, which ends at `index`, is applied. */
  applied(index: number): void
  /** Reports that the entry `id` is committed. Has no effect on a leader, or if the log lacks that entry. */
  learnCommit(id: LogId): void
  /** Reports that messages to member `id` cannot be delivered. */
  unreachable(id: number): void
  /** Reports the outcome of a snapshot transfer to member `id`. */
  snapshotSent(id: number, isReceived: boolean): void
  /** Transfers leadership to member `id`, provided that this member is the leader and `id` catches up. */
  transferLeader(id: number): void
  /** Returns the match index of each member. Empty unless this member is the leader. */
  progress(): ReadonlyMap<number, number>
}

export interface Ready {
  readonly leader: number | undefined
  readonly term: number
  readonly role: Role
  readonly save: RaftSave<Uint8Array>
  /** Messages that can be sent immediately. */
  readonly messages: readonly EngineMessage[]
  /** Messages that must not be sent until `save` and all earlier saves are durable. */
  readonly messagesWhenSaved: readonly EngineMessage[]
  /** Whether the caller must acknowledge this batch with {@link ConsensusEngine.saved}. */
  readonly needsSaveAck: boolean
  /** Index to apply up to, or 0. Acknowledge each non-zero value with {@link ConsensusEngine.applied}. */
  readonly committed: number
  readonly reads: readonly ReadState[]
  /**
   * Whether commit index updates were deferred so that they can piggyback on the next append. If so, call
   * {@link ConsensusEngine.ready} again in the next event loop iteration.
   */
  readonly hasDeferredMessages: boolean
}

export interface EngineMessage {
  /** The recipients, each of which gets the same bytes. */
  readonly to: readonly number[]
  /** Index of the snapshot to transfer with this message, or 0 for none. */
  readonly snapshot: number
  readonly chunks: readonly Uint8Array[]
}

/** Response to a ReadIndex request. The read is linearizable once `index` has been applied. */
export interface ReadState {
  readonly index: number
  readonly context: number
}

/** The engine represents a `noop` as an entry with empty data. */
export type EngineEntry = RaftEntry & { readonly data: Uint8Array }
