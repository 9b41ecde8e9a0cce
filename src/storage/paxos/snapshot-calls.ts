/** How a Paxos log is compacted, and how it takes a peer's snapshot. `SnapshotCalls` runs these steps. */
import { paxosAtomicWriteName, paxosOperationNames } from '../../../failpoints/index.ts'
import { type ByteSource, InvalidArgumentError, UnavailableError } from '../../base/index.ts'
import {
  type CompactOptions,
  type Installation,
  type InstallSnapshotOptions,
  SnapshotCalls,
} from '../snapshots/index.ts'
import { type Ballot, compareBallots } from './ballot.ts'
import { checkOperations } from './check-operations.ts'
import type { PaxosCore } from './core.ts'
import { unknownSnapshotIdx } from './coverage.ts'
import type { PaxosOp } from './operations.ts'
import {
  copyLeaderMeta,
  copyLocalMeta,
  type PaxosLeaderSnapshot,
  type PaxosSnapshotInfo,
  type PaxosSnapshotMeta,
  toPaxosInfo,
} from './snapshot-files.ts'

/** What an `Acceptor` adds to an installation. */
export interface InstallationHooks {
  /** Throws to refuse the snapshot of a sender with `ballot`. */
  check(ballot: Ballot): void
  /** Called as soon as the log has moved to `upTo`. The call has resolved, so this must not throw, or read the log. */
  onInstalled(upTo: number): void
}

export class PaxosSnapshotCalls<T, S> {
  readonly #core: PaxosCore<T, S>
  #snapshotCalls: SnapshotCalls | undefined

  constructor(core: PaxosCore<T, S>) {
    this.#core = core
  }

  readonly inTurn: SnapshotCalls['inTurn'] = (task, signal) => this.#calls().inTurn(task, signal)

  async compact(
    meta: PaxosSnapshotMeta,
    data: ByteSource,
    options: CompactOptions | undefined,
  ): Promise<PaxosSnapshotInfo | undefined> {
    const written = await this.#calls().compact(() => copyLocalMeta(meta), data, options)
    return written && toPaxosInfo(written)
  }

  newest(): PaxosSnapshotInfo | undefined {
    const newest = this.#core.coveringSnapshot()
    if (newest !== undefined) this.#core.snapshots.flushSync(newest.id)
    return newest && toPaxosInfo(newest)
  }

  /**
   * An engine learns from the result that the end of its log has moved, and would append at the wrong index until
   * then. So the result resolves at the moment of that write, and not after the calls around it have returned.
   */
  install(
    info: PaxosLeaderSnapshot,
    data: ByteSource,
    options: InstallSnapshotOptions | undefined,
    hooks?: InstallationHooks,
  ): Promise<PaxosSnapshotInfo | undefined> {
    return new Promise((resolve, reject) => {
      this.#calls()
        .install(() => this.#planInstallation(info, hooks, resolve), data, options)
        .then((installed) => resolve(installed && toPaxosInfo(installed)), reject)
    })
  }

  #planInstallation(
    info: PaxosLeaderSnapshot,
    hooks: InstallationHooks | undefined,
    resolve: (installed: PaxosSnapshotInfo) => void,
  ): Installation {
    const core = this.#core
    const { meta, ballot } = copyLeaderMeta(info)
    const { index } = meta
    hooks?.check(ballot)
    // The promise and the log can change during the transfer, so each step plans the write again.
    const plan = (): PaxosOp<T, S>[] => {
      hooks?.check(ballot)
      // A candidate takes over the highest decided index that it hears of. If its ballot were below the one that
      // has decided these entries, it could apply that index to another log.
      const promised = core.promise()
      const promise = promised !== undefined && compareBallots(promised, ballot) > 0 ? promised : ballot
      const ops: PaxosOp<T, S>[] = [
        { kind: 'setPromise', ballot: promise },
        { kind: 'setDecidedIdx', index: Math.max(index, core.decidedIdx()) },
        ...trimTo(index),
      ]
      // A stop sign has no index of its own. If it stayed, it would move to the new end of the log.
      if (index > core.log.nextIndex && core.stored().encodedStopsign() !== undefined)
        ops.push({ kind: 'setStopsign', stopsign: undefined })
      return ops
    }
    return {
      meta,
      needsOwnTurn: core.isStrict,
      isNeeded: () => index > Math.max(core.view().committedIndex, core.log.compactedIndex),
      check: () => {
        if (core.isStrict) checkOperations(core.stored(), plan())
      },
      commit: async (received) => {
        const deletesSnapshot = this.#passesSnapshot(index)
        core.write(paxosAtomicWriteName, plan(), {
          commit: core.isStrict ? 'blocking' : 'background',
          deletesSnapshot,
        })
        if (core.isStrict) core.batches.noteInstallation()
        else await core.log.flush({ operation: paxosAtomicWriteName })
        resolve(toPaxosInfo(received))
        hooks?.onInstalled(index)
      },
    }
  }

  #calls(): SnapshotCalls {
    const core = this.#core
    this.#snapshotCalls ??= new SnapshotCalls(core.snapshots, {
      purgedIndex: () => core.firstReadableIndex(),
      continuesFrom: (snapshot) => core.view().contains(snapshot),
      checkIsInLog: ({ index }) => this.#checkIsDecided(index),
      purge: ({ index }) => this.#trimTo(index),
      flush: () => core.log.flush(),
      durableApplied: () => core.durableApplied(),
    })
    return this.#snapshotCalls
  }

  /**
   * Returns whether a trim through a verified file at `index` makes the snapshot of `setSnapshot` useless. That
   * snapshot gets its index from the next trim (see `coverage.ts`), and would then seem to cover as much as the file.
   * So an empty trim fixes its index first.
   */
  #passesSnapshot(index: number): boolean {
    const core = this.#core
    if (!core.isStrict) return false
    if (core.snapshotIdx() === unknownSnapshotIdx)
      core.write(paxosOperationNames.trim, [{ kind: 'trim', upTo: 0 }])
    return (core.snapshotIdx() ?? index) < index
  }

  #trimTo(index: number): void {
    const core = this.#core
    const { firstIndex, compactedIndex } = core.log
    if (index <= Math.min(firstIndex, compactedIndex)) return
    const options = { deletesSnapshot: this.#passesSnapshot(index) }
    if (index > compactedIndex) core.write(paxosAtomicWriteName, trimTo(index), options)
    else core.write(paxosOperationNames.trim, [{ kind: 'trim', upTo: index }], options)
  }

  #checkIsDecided(upTo: number): void {
    const { name, lastIndex: length, committedIndex } = this.#core.view()
    if (upTo <= committedIndex) return
    const action = `Cannot create a snapshot of the first ${upTo} entries of log "${name}"`
    if (upTo > length)
      throw new UnavailableError(
        { index: upTo - 1, lastIndex: length - 1 },
        `${action}: it has only ${length}. Pass the number of applied entries, without a stop sign`,
      )
    throw new InvalidArgumentError(
      'meta.upTo',
      `${action}: only ${committedIndex} are decided. Call setDecidedIdx() before you apply an entry`,
    )
  }
}

function trimTo(index: number): PaxosOp<never, never>[] {
  return [
    { kind: 'setCompactedIdx', index },
    { kind: 'trim', upTo: index },
  ]
}
