/** Events of a cluster member. */
import { messageOf } from '../base/index.ts'
import type { LifecycleEvent } from '../replica/index.ts'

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
  | { readonly kind: 'peer-rejected'; readonly peer: number; readonly reason: string }
  /** A transfer to `peer` ended. `error` is set if it failed, in which case it is retried. */
  | {
      readonly kind: 'snapshot-sent'
      readonly peer: number
      readonly index: number
      readonly error?: unknown
    }
  | { readonly kind: 'snapshot-installed'; readonly index: number }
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
  if (event.kind === 'failed')
    process.emitWarning(
      `The member reopens its store in ${event.retryMs} ms: ${messageOf(event.error)}`,
      type,
    )
}
