/** Decides whether a node can start, and from what. Raft storage, Paxos storage and the tools follow this rule. */

import {
  CorruptionError,
  InvalidArgumentError,
  type LogId,
  ReadFailedError,
  ReplicaMismatchError,
  reportFailure,
  reportOpenFailure,
  type StoreObserver,
  WriteFailedError,
} from '../../base/index.ts'
import { isNotFound, isUnusableSnapshotError, mayBeIntact, toReadFailure } from './snapshot-errors.ts'
import type { SnapshotInfo, UnusableSnapshot } from './snapshot-info.ts'
import type { ReadSnapshotOptions, SnapshotStore } from './snapshot-store.ts'

/** Read-only view of a log's index range and terms. */
export interface LogTermView {
  readonly name: string
  readonly purgeBoundary: LogId
  readonly lastIndex: number
  /** Returns the term at `index`, which must be in `[purgeBoundary.index, lastIndex]`. */
  term(index: number): number
  /** Returns whether the log is known to hold the committed entry `id`, or to start right after it. */
  contains(id: LogId): boolean
}

/**
 * Describes the current state of a log whose entries have no terms, such as a Paxos log. In such a log, a
 * position is a count of entries: index 5 covers entries 0 to 4. An entry counts as committed if it is below
 * `decidedIndex`, or if it was trimmed, because only decided entries are trimmed.
 */
export function describeTermlessLog(
  {
    name,
    firstIndex,
    nextIndex,
  }: { readonly name: string; readonly firstIndex: number; readonly nextIndex: number },
  decidedIndex: number,
): LogTermView & { readonly committedIndex: number } {
  // A decided stop sign lies after the last entry.
  const committedIndex = Math.max(firstIndex, Math.min(decidedIndex, nextIndex))
  return {
    name,
    purgeBoundary: { index: firstIndex, term: 0 },
    lastIndex: nextIndex,
    committedIndex,
    term: () => 0,
    contains: ({ index }) => firstIndex <= index && index <= committedIndex,
  }
}

/** A log, and the layer that opens it. */
export type RecoveryLog = { readonly view: LogTermView } & (
  | {
      readonly kind: 'storage'
      /** Returns whether `id` is a leader's snapshot whose installation was interrupted. */
      canInstall(id: LogId): boolean
    }
  | {
      /**
       * An engine that has state of its own in addition to the state machine's, such as client sessions. It
       * stores that state as a *control record*, in the log's metadata and in each snapshot. Such an engine
       * records a snapshot installation before it restores the state machine, so recovery never has to
       * complete an interrupted installation.
       */
      readonly kind: 'engine'
      /** The position of the control record in the log's metadata, if there is one. */
      readonly controlRecord: LogId | undefined
    }
)

export interface RecoverySnapshots {
  /** The snapshots that are not known to be corrupt, newest first. */
  readonly candidates: readonly SnapshotInfo[]
  /** The snapshots that cannot be used. They only serve to explain a gap in the error. */
  readonly unusable?: readonly UnusableSnapshot[]
}

/**
 * How a node starts. A plan is valid only if its `snapshot` is intact, which the caller must verify.
 * `needsInstall` means that the snapshot must first be installed in the log, which moves the purge boundary
 * to it.
 */
export type RecoveryPlan =
  /** Replace the state with `snapshot`. */
  | { readonly kind: 'restore'; readonly snapshot: SnapshotInfo; readonly needsInstall: boolean }
  /** Keep the state. `snapshot` justifies the installation, or holds the control record that an engine needs. */
  | { readonly kind: 'resume'; readonly snapshot?: SnapshotInfo; readonly needsInstall: boolean }

/**
 * Chooses how a node starts. Performs no I/O.
 *
 * ```text
 *            purge boundary            last index
 *   ---------------|=======================|---------------
 *   state:  behind        within the log         ahead
 *           restore       resume                 resume only to complete an installation
 * ```
 *
 * An in-memory state machine is restored from the newest snapshot, or else starts before the first entry.
 *
 * @param state The last applied entry of an on-disk state machine, or `undefined` for an in-memory one.
 * @throws {ReplicaMismatchError} If the node cannot start.
 */
export function planRecovery(
  log: RecoveryLog,
  { candidates, unusable = [] }: RecoverySnapshots,
  state: LogId | undefined,
): RecoveryPlan {
  const { view } = log
  const boundary = view.purgeBoundary.index
  const usable = candidates.filter((snapshot) =>
    log.kind === 'engine'
      ? snapshot.control !== undefined && view.contains(snapshot)
      : view.contains(snapshot) || log.canInstall(snapshot),
  )

  if (state !== undefined && state.index >= boundary) {
    const source = usable.find(({ index, term }) => index === state.index && term === state.term)
    if (source && !view.contains(source)) return { kind: 'resume', snapshot: source, needsInstall: true }
    assertWithinLog(view, state, boundary === 0 || usable.length > 0)
    if (log.kind === 'storage' || canReplay(view, log.controlRecord, state))
      return { kind: 'resume', needsInstall: false }
    const snapshot = usable.find((record) => canReplay(view, record, state))
    if (snapshot) return { kind: 'resume', snapshot, needsInstall: false }
    if (boundary === 0) return { kind: 'resume', needsInstall: false }
  }

  const [snapshot] = usable
  if (snapshot) return { kind: 'restore', snapshot, needsInstall: !view.contains(snapshot) }
  if (boundary === 0) return { kind: 'resume', needsInstall: false }

  const index = state?.index ?? 0
  const problem =
    index < boundary
      ? `${state ? `the state machine has applied index ${index}, ` : ''}the log begins after ${boundary}`
      : `the state at index ${index} is older than the last control record`
  const reasons = unusable.map(({ id, error }) => `; snapshot ${id} cannot be used: ${error.message}`)
  const detail = `${problem}, and no local snapshot covers the gap${reasons.join('')}. Restore the missing state or snapshot, or rebuild this node`
  // The cause tells the engine that the gap may close once the disk can be read again.
  const cause = unusable.find(({ error }) => mayBeIntact(error))?.error
  throw new ReplicaMismatchError('gap', view.name, index + 1, detail, cause && { cause })
}

/**
 * Returns whether an engine can rebuild its own state at position `state`, by replaying the log on top of the
 * control record at position `record`.
 */
export function canReplay({ purgeBoundary }: LogTermView, record: LogId | undefined, state: LogId): boolean {
  return record !== undefined && purgeBoundary.index <= record.index && record.index <= state.index
}

/**
 * Calls {@link planRecovery} until the plan needs no snapshot, or one that reads back intact. A state machine
 * therefore never sees corrupt data.
 *
 * @returns The plan, and the snapshots found to be unusable, newest first.
 */
export async function planVerifiedRecovery(
  log: RecoveryLog,
  store: SnapshotStore,
  state: LogId | undefined,
  options?: ReadSnapshotOptions,
): Promise<{ readonly plan: RecoveryPlan; readonly unusable: readonly UnusableSnapshot[] }> {
  // One reading yields both lists. With two, a snapshot that only one fails to read could be in neither.
  const inspected = store.inspectAll()
  const unusable = inspected.filter((found) => 'error' in found)
  for (const { error } of unusable) store.reportFailure(error, 'read')
  // Verification makes the one snapshot durable that the plan relies on.
  let candidates = inspected.filter((found): found is SnapshotInfo => !('error' in found))
  for (;;) {
    const plan = planRecovery(log, { candidates, unusable }, state)
    const { snapshot } = plan
    try {
      if (snapshot) await store.verify(snapshot.id, options)
      return { plan, unusable: unusable.sort((a, b) => (a.id < b.id ? 1 : -1)) }
    } catch (error) {
      if (snapshot && isUnusableSnapshotError(error)) unusable.push({ id: snapshot.id, error })
      else if (!isNotFound(error)) throw error
      candidates = candidates.filter((candidate) => candidate !== snapshot)
    }
  }
}

/** Reports why the `recover` of a storage has failed, and returns the error for that call to throw. */
export function reportRecoveryFailure(
  { name, observer }: { readonly name: string; readonly observer: StoreObserver | undefined },
  caught: unknown,
): unknown {
  // A snapshot that the disk has failed to read leaves a gap, but no reason to rebuild the node.
  const error = (caught instanceof ReplicaMismatchError && toReadFailure(name, caught.cause)) || caught
  const isPoisoned = error instanceof WriteFailedError && error.inDoubt
  // The node cannot start, although its log has opened.
  if (error instanceof CorruptionError || error instanceof ReplicaMismatchError || isPoisoned)
    reportOpenFailure(observer, { log: name, store: 'log' }, error)
  // The call can be repeated, so the store is not out of service.
  else if (error instanceof ReadFailedError || error instanceof InvalidArgumentError)
    reportFailure(observer, {
      log: name,
      store: error instanceof ReadFailedError ? 'snapshots' : 'log',
      operation: 'open',
      error,
    })
  return error
}

/** @param canRebuild Whether the log and the snapshots can replace the state. Otherwise the state is the only copy. */
function assertWithinLog(log: LogTermView, { index, term }: LogId, canRebuild: boolean): void {
  const { name, lastIndex } = log
  // A state that is ahead of its log has two possible causes: the engine applied entries too early, or the
  // log has lost acknowledged entries. The files look the same, so recovery refuses both, and names both.
  const appliedTooEarly =
    'A crash leaves this if the engine applied entries before its own log had made them durable. In that case, ' +
    (canRebuild
      ? 'keep the log and the snapshots, and start with an empty state. '
      : 'rebuild this node, because no snapshot covers its purged entries. ') +
    'From then on, apply nothing beyond `storage.durable`, or `logStore.durableIndex` in Paxos'
  if (index > lastIndex) {
    const detail =
      `the state machine has applied index ${index}, but the log ends at ${lastIndex}. ${appliedTooEarly}. ` +
      'Otherwise, the log has lost committed entries or belongs to another node. Restore the correct log, or rebuild this node'
    throw new ReplicaMismatchError('ahead', name, index, detail)
  }
  const logTerm = log.term(index)
  if (logTerm === term) return
  const detail =
    `at index ${index} the state machine has term ${term}, but the log has term ${logTerm}. ${appliedTooEarly}. ` +
    'Otherwise, their histories differ. Rebuild the one that does not belong to this node'
  throw new ReplicaMismatchError('term', name, index, detail)
}
