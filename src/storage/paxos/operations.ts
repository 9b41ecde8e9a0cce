/** OmniPaxos storage operations, grouped by durability requirement. */
import type { Ballot } from './ballot.ts'
import type { StopSign } from './stop-sign.ts'

/** An operation for {@link PaxosStorage.writeAtomically}. */
export type PaxosOp<T, S> = PaxosCommitOp<T> | PaxosDeferredOp<S>

/** Operations that are durable on return, because the engine acknowledges them to its peers. */
export type PaxosCommitOp<T> =
  | { readonly kind: 'appendEntry'; readonly entry: T }
  | { readonly kind: 'appendEntries'; readonly entries: readonly T[] }
  | { readonly kind: 'appendOnPrefix'; readonly from: number; readonly entries: readonly T[] }
  | { readonly kind: 'setPromise'; readonly ballot: Ballot }
  | { readonly kind: 'setAcceptedRound'; readonly ballot: Ballot }
  | { readonly kind: 'setStopsign'; readonly stopsign: StopSign | undefined }

/**
 * Operations that become durable with the next commit or flush. If a crash loses them, the engine can
 * reconstruct them from its peers or from the log.
 */
export type PaxosDeferredOp<S> =
  | { readonly kind: 'setDecidedIdx'; readonly index: number }
  | { readonly kind: 'setCompactedIdx'; readonly index: number }
  | { readonly kind: 'trim'; readonly upTo: number }
  | { readonly kind: 'setSnapshot'; readonly snapshot: S | undefined }

/** The `kind` of a {@link PaxosOp}. */
export type PaxosOpKind = PaxosOp<unknown, unknown>['kind']

export const opFields: Readonly<Record<PaxosOpKind, readonly string[]>> = {
  appendEntry: ['kind', 'entry'],
  appendEntries: ['kind', 'entries'],
  appendOnPrefix: ['kind', 'from', 'entries'],
  setPromise: ['kind', 'ballot'],
  setAcceptedRound: ['kind', 'ballot'],
  setStopsign: ['kind', 'stopsign'],
  setDecidedIdx: ['kind', 'index'],
  setCompactedIdx: ['kind', 'index'],
  trim: ['kind', 'upTo'],
  setSnapshot: ['kind', 'snapshot'],
}

const deferredKinds: readonly unknown[] = ['setDecidedIdx', 'setCompactedIdx', 'trim', 'setSnapshot']

export function isDeferred(op: PaxosOp<unknown, unknown>): boolean {
  return deferredKinds.includes(op?.kind)
}

/**
 * Returns whether `ops` may install a snapshot. An engine that stores its snapshots elsewhere does not use
 * `setSnapshot`, so a write that sets both the compacted index and the decided index counts too.
 */
export function mayInstallSnapshot(ops: readonly PaxosOp<unknown, unknown>[]): boolean {
  const has = (kind: PaxosOpKind): boolean => ops.some((op) => op.kind === kind)
  return has('setSnapshot') || (has('setCompactedIdx') && has('setDecidedIdx'))
}
