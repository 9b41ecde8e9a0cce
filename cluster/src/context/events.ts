/** Events of a cluster member. */
import { messageOf } from 'holdfast/internal'

/** The events of a member's lifecycle. */
export type LifecycleEvent =
  /** The store failed or is damaged, or could not be reopened. The member tries to reopen it in `retryMs`. */
  | { readonly kind: 'failed'; readonly error: unknown; readonly retryMs: number }
  /** A majority has another checksum. The member stays `failed` and discards nothing. `error` says what to do. */
  | { readonly kind: 'diverged'; readonly error: unknown }
  /** The member waits for the snapshot of a peer that has applied `minIndex`, to replace what `error` describes. */
  | { readonly kind: 'repairing'; readonly error: unknown; readonly minIndex: number }
  /** The snapshot at `index` from `peer` has replaced the damaged data. The member reopens its store next. */
  | { readonly kind: 'repaired'; readonly peer: number; readonly index: number }
  /** The member has recovered from its store after a failure, and is rejoining its cluster. */
  | { readonly kind: 'reopened' }
  /** The member stopped for good. This is its last event. */
  | { readonly kind: 'shutdown'; readonly reason: 'closed' | 'removed' | 'failed'; readonly error?: unknown }

/** An event of one member. Apart from `error`, it is plain JSON data, suitable for a structured logger. */
export type MemberEvent =
  /** The member founded or joined its cluster. This happens once per store. */
  | { readonly kind: 'cluster-joined'; readonly clusterId: string }
  | { readonly kind: 'leader'; readonly leader: number | undefined; readonly term: number }
  | {
      readonly kind: 'membership'
      readonly index: number
      readonly members: Readonly<Record<number, string>>
      readonly learners: readonly number[]
    }
  | { readonly kind: 'connection'; readonly peer: number; readonly isConnected: boolean }
  /** A peer failed the identity check, so its messages are ignored. `reason` says what to do. */
  | {
      readonly kind: 'peer-rejected'
      readonly peer: number
      readonly reason: string
      /** Whether the peer has evidence that this member's store is stale, so that this member does not vote. */
      readonly callsStoreStale: boolean
    }
  /** A transfer to `peer` ended. `error` is set if it failed, in which case it is retried with backoff. */
  | {
      readonly kind: 'snapshot-sent'
      readonly peer: number
      readonly index: number
      readonly error?: unknown
    }
  | { readonly kind: 'snapshot-installed'; readonly index: number }
  /**
   * A snapshot or control record could not be written. The member keeps running, keeps its log, and tries
   * again with backoff.
   */
  | { readonly kind: 'snapshot-failed'; readonly error: unknown }
  /** The state at `index` differs from that of `peers`, and no majority agrees. The member keeps serving. */
  | { readonly kind: 'state-disputed'; readonly index: number; readonly peers: readonly number[] }
  /** Paxos only: this voter is too far behind `peer` to vote, until it has copied the decided entries. */
  | { readonly kind: 'fell-behind'; readonly peer: number }
  /** The log's disk or the state machine stopped making progress, or resumed. */
  | { readonly kind: 'stall'; readonly isStalled: boolean }
  /** This member started to hand its leadership to member `to`. */
  | { readonly kind: 'step-down'; readonly to: number; readonly reason: 'requested' | 'closing' | 'stalled' }
  /** A function passed to `whileLeading` threw. It runs again in `retryMs`, unless its signal had aborted. */
  | { readonly kind: 'task-failed'; readonly error: unknown; readonly retryMs: number | undefined }
  | LifecycleEvent

/** The default event handler, which emits a process warning for the events that need attention. */
export function warnOfProblem(event: MemberEvent): void {
  const type = 'HoldfastMemberWarning'
  if (event.kind === 'peer-rejected')
    process.emitWarning(`Rejected member ${event.peer}: ${event.reason}`, type)
  if (event.kind === 'task-failed')
    process.emitWarning(`A whileLeading task failed: ${messageOf(event.error)}`, type)
  if (event.kind === 'snapshot-failed')
    process.emitWarning(`A snapshot failed: ${messageOf(event.error)}`, type)
  if (event.kind === 'state-disputed')
    process.emitWarning(
      `The state at index ${event.index} differs from that of members [${event.peers.join(', ')}], and no majority agrees`,
      type,
    )
  if (event.kind === 'diverged') process.emitWarning(messageOf(event.error), type)
  if (event.kind === 'repairing')
    process.emitWarning(`The member repairs its store from a peer: ${messageOf(event.error)}`, type)
  if (event.kind === 'failed')
    process.emitWarning(
      `The member reopens its store in ${event.retryMs} ms: ${messageOf(event.error)}`,
      type,
    )
}
