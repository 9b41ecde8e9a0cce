/** The operations of OmniPaxos's storage contract, and which of them must be durable before they return. */
import type { Ballot } from './ballot.ts'
import type { StopSign } from './stop-sign.ts'

/** One change, as given to {@link PaxosStorage.writeAtomically}. */
export type PaxosOp<T, S> = PaxosCommitOp<T> | PaxosDeferredOp<S>

/** What the engine answers for right afterwards: durable before it returns. */
export type PaxosCommitOp<T> =
  | { readonly kind: 'appendEntry'; readonly entry: T }
  | { readonly kind: 'appendEntries'; readonly entries: readonly T[] }
  | { readonly kind: 'appendOnPrefix'; readonly from: number; readonly entries: readonly T[] }
  | { readonly kind: 'setPromise'; readonly ballot: Ballot }
  | { readonly kind: 'setAcceptedRound'; readonly ballot: Ballot }
  | { readonly kind: 'setStopsign'; readonly stopsign: StopSign | undefined }

/** What can be learned again from the other nodes or from the log: durable with the next commit or flush. */
export type PaxosDeferredOp<S> =
  | { readonly kind: 'setDecidedIdx'; readonly index: number }
  | { readonly kind: 'setCompactedIdx'; readonly index: number }
  | { readonly kind: 'trim'; readonly upTo: number }
  | { readonly kind: 'setSnapshot'; readonly snapshot: S | undefined }

export type PaxosOpKind = PaxosOp<unknown, unknown>['kind']

const deferredKinds: readonly unknown[] = ['setDecidedIdx', 'setCompactedIdx', 'trim', 'setSnapshot']

export function isDeferred(op: PaxosOp<unknown, unknown>): boolean {
  return deferredKinds.includes(op?.kind)
}
