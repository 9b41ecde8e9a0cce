/** The public types of `holdfast/paxos-cluster`. They use the names of `holdfast/cluster` where possible. */
import type {
  LeaderTask,
  LifecycleEvent,
  Machine,
  MemberFailure,
  ProposeOptions,
  ReplicaTuning,
} from '../replica/index.ts'
import type { Transport } from '../transport/index.ts'
import type { MalformedMessageError } from './packet.ts'

/** Options for `openPaxosMember`. */
export interface PaxosMemberOptions<C, R> extends ReplicaTuning {
  /** Directory of this member's store, created with `holdfast init`. */
  readonly directory: string
  /** A positive integer that is unique in the cluster and never reused. */
  readonly id: number
  /**
   * The 2 to 99 founding members, as `host:port` addresses by ID. Pass the same value on every member and at
   * every start. A member that joins later is not listed, and sets {@link address}.
   */
  readonly members: Readonly<Record<number, string>>
  readonly machine: Machine<C, R>
  /** The address of a member that is not listed in `members`. */
  readonly address?: string | undefined
  /** The address to bind, such as `0.0.0.0:7001`. Default: this member's address. */
  readonly listen?: string | undefined
  /** Cluster name. Connections from other clusters are rejected. Default: `'cluster'`. */
  readonly cluster?: string | undefined
  /** Default: TCP without TLS, which is safe only on a trusted network. */
  readonly transport?: Transport | undefined
  /** Approximate time to replace a dead leader, in milliseconds. A tick is a tenth of it. Default: 1,000. */
  readonly electionTimeoutMs?: number | undefined
  /** Receives structured events. Default: emits a process warning for errors, at most every 10 seconds. */
  readonly onEvent?: ((event: PaxosMemberEvent) => void) | undefined
  /** Opens the store even where locks are unsupported. You must ensure a single owner. Default: false. */
  readonly allowUnlocked?: boolean | undefined
  /**
   * Called when the member has stopped for good, after a failure that needs an operator, such as corruption.
   * A failed write is reported by an event instead. Default: emits a process warning.
   */
  readonly onFailed?: ((error: unknown) => void) | undefined
}

/** A change of state, or an error that the member survives. `trim-blocked` has no IDs once it is resolved. */
export type PaxosMemberEvent =
  | { readonly kind: 'leader'; readonly leader: number | undefined; readonly term: number }
  | { readonly kind: 'membership'; readonly members: Readonly<Record<number, string>> }
  | { readonly kind: 'trim-blocked'; readonly ids: readonly number[] }
  | { readonly kind: 'message-rejected'; readonly id: number; readonly error: MalformedMessageError }
  | { readonly kind: 'task-failed'; readonly error: unknown; readonly retryMs: number | undefined }
  | LifecycleEvent

/** One member's view of the cluster. */
export interface PaxosMemberStatus {
  readonly id: number
  /** `failed` means that a read or write has failed, and that the member will reopen its store. */
  readonly state: 'catching-up' | 'ready' | 'no-leader' | 'failed' | 'removed' | 'stopped'
  /** The cause, if the member is `failed`, or `stopped` by a failure that needs an operator. */
  readonly failure: MemberFailure | undefined
  readonly role: 'leader' | 'follower'
  readonly leader: number | undefined
  /** The promised ballot as one integer. It has at most one leader, and increases across configurations. */
  readonly term: number
  /** Starts at 1 and increases with each stop sign. It is 0 until a new member has joined. */
  readonly configurationId: number
  /** Index of the last entry applied on this member. */
  readonly applied: number
  /** Addresses by member ID. */
  readonly members: ReadonlyMap<number, string>
  /** Unreachable members that keep the logs from being trimmed. Empty unless this member is the leader. */
  readonly trimBlockedBy: readonly number[]
}

/**
 * A member of an OmniPaxos cluster. Its requests reject with `MemberFailedError` while it is `failed`, with
 * `MemberClosedError` once it has stopped for good, and with `MemberRemovedError` after a stop sign that
 * excludes it.
 */
export interface PaxosMember<C, R> extends AsyncDisposable {
  /**
   * Replicates and applies `command`. May be called on any member.
   *
   * @returns The machine's result on this member. By then the command is durable on a quorum.
   * @throws The errors of `Replica.propose`.
   */
  propose(command: C, options?: ProposeOptions): Promise<R>
  /**
   * Performs a linearizable read. Concurrent reads share one empty log entry.
   *
   * @throws {NoQuorumError} If no quorum responds within `timeoutMs`. `read` is not called.
   */
  read<T>(read: () => T, options?: { readonly signal?: AbortSignal | undefined }): Promise<T>
  /** Writes a snapshot of this member's state. It is durable when the promise resolves. */
  snapshot(): Promise<void>
  /**
   * Runs `work` whenever this member leads and has caught up, and aborts its signal when that ends. A paused
   * process learns late that it was deposed, so use `term` as a fencing token. If `work` throws, it is
   * called again with backoff.
   *
   * @returns A function that aborts and unregisters `work`.
   */
  whileLeading(work: LeaderTask): () => void
  /** Never throws. */
  readonly status: PaxosMemberStatus
  /**
   * Each change is one stop sign, and resolves once that is decided. A new member counts toward the quorum
   * size at once. Repeating a completed change has no effect. Besides the errors of `read` and `propose`,
   * they throw `InvalidArgumentError` for an unknown or used ID, for another member's address, or if fewer
   * than two members would remain.
   */
  readonly members: {
    /** Adds a member, which counts toward the quorum size at once. */
    add(id: number, address: string): Promise<void>
    /** Removes a member permanently. */
    remove(id: number): Promise<void>
    /** Removes one member and adds another with a single stop sign. */
    replace(oldId: number, newId: number, address: string): Promise<void>
  }
  /**
   * Aborts the {@link whileLeading} tasks and waits for them for up to half of `timeoutMs`. Then rejects
   * pending requests, completes the write in progress, and closes the store. Idempotent.
   */
  close(): Promise<void>
}
