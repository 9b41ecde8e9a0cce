/**
 * Interfaces for replicated state machines.
 *
 * @see hashicorp/raft's `BatchingFSM` and dragonboat's `IOnDiskStateMachine`
 */

import type { Codec } from '../base/codec/index.ts'
import type { ByteSource, CorruptionError, LogId } from '../base/index.ts'

/** A value, or a promise of it. */
export type Awaitable<T> = T | PromiseLike<T>

/** A point in the replicated history. Identical on every replica. `term` is 0 under Paxos. */
export interface Position extends LogId {
  /** Replicated time in milliseconds: the latest time that any entry so far has carried. Never decreases. */
  readonly time: number
  /**
   * Number of commands applied up to and including this point. Use it as a fencing token: it is unique and
   * increasing. In `holdfast-cluster`, several commands can share an `index`, and a restore from a backup makes
   * the revision jump. Only the revisions after the jump are then unique.
   */
  readonly revision: number
  /** The version of the machine's rules. Always 1 under an `Applier`, whereas `holdfast-cluster` can raise it. */
  readonly version: number
}

/** A committed command and its position. */
export interface CommittedCommand<C> extends Position {
  readonly command: C
}

/** A point-in-time image of a machine's state. */
export interface MachineSnapshot {
  /**
   * The encoded state. Bytes, and an array of them, are copied at once. A stream or any other iterable is read
   * while the snapshot is written, and each chunk is copied before the next is requested. No batch is applied
   * during that time, so it may read the live state. It must have at least one chunk, which may be empty, because
   * one without chunks looks like one that has been read before.
   */
  readonly data: ByteSource
  /**
   * Declares that `data` reads a copy or a pinned view of the state, which later batches do not change. Batches
   * are then applied while the snapshot is written. Default: false.
   */
  readonly isPinned?: boolean | undefined
  /**
   * Frees the image. Called exactly once, even if `data` was not consumed. If the snapshot was aborted, a read of
   * `data` may still be pending. Its result is ignored.
   */
  release?(): Awaitable<void>
}

/** The fields of a {@link Position} that an on-disk machine must store. All are 0 for an empty state. */
export type StoredPosition = Pick<Position, 'index' | 'term' | 'time'>

/** What the owner of a machine, such as an `Applier`, passes to {@link MachineDisk.open}. */
export interface MachineOwner {
  /** Identifies the node's log: pass its `id`. A machine can record it to reject any other log. */
  readonly storeId: string
  /**
   * Reports corruption that the machine found outside its owner's calls, for example in a read. It has the
   * same effect as throwing `error` from `applyBatch`.
   */
  readonly onCorrupt?: ((error: CorruptionError) => void) | undefined
}

/** Lifecycle of a machine that keeps its state on disk and resumes from it after a restart. */
export interface MachineDisk {
  /**
   * Recovers the state and returns the position last stored by `applyBatch` or `restore`.
   *
   * After a storage failure, the owner may call {@link close} and then this method again, until it succeeds. It
   * must then forget what it holds in memory. After a failed fsync, the page cache can hold data that is not on
   * the disk, so write the recovered data again or discard it: a second fsync is not enough.
   *
   * @throws {CorruptionError} If the state is corrupt. See {@link discard}.
   */
  open(owner: MachineOwner): Awaitable<StoredPosition>
  /**
   * Makes every applied batch durable. The owner may then purge the log entries of those batches. An `Applier`
   * never calls it, because its snapshots cover what it purges.
   */
  flush(): Awaitable<void>
  /**
   * Releases the machine's files, even if it throws. Called once for each `open` that succeeded. It may throw if
   * it fails to make the applied batches durable. An engine can ignore that error, because its log still has them.
   */
  close(): Awaitable<void>
  /**
   * Deletes the state, however corrupt, so that the next {@link open} finds an empty one. It must be atomic and
   * durable. Called while the machine is closed, and only once a snapshot to replace the state is verified and
   * durable. Without this method, the owner cannot repair a corrupt state, and stops instead.
   */
  discard?(): Awaitable<void>
}

/**
 * A deterministic state machine: its state and results must depend only on the commands and their positions.
 * Its owner never overlaps calls, but may read a pinned snapshot's `data` during `applyBatch` and `disk.flush`.
 */
export interface StateMachine<C, R> {
  /** Codec for commands. It should refuse every command that `applyBatch` could not handle. Default: CBOR. */
  readonly codec?: Codec<C> | undefined
  /**
   * Applies commands in order and returns one result for each. Not every entry has a command, so indexes have
   * gaps and the list may be empty. An on-disk machine stores `through` atomically with the effects.
   *
   * A `WriteFailedError` that is not in doubt declares that nothing was applied, so the owner may retry the
   * batch. Any other error is fatal. An `Applier` stops after either.
   */
  applyBatch(commands: readonly CommittedCommand<C>[], through: Position): Awaitable<readonly R[]>
  /** Captures the state between two batches. */
  snapshot(at: Position): Awaitable<MachineSnapshot>
  /**
   * Replaces the entire state. Chunk boundaries are arbitrary. It must read `data` to its end before it
   * returns. An on-disk machine must then switch atomically and durably, storing `at` as its position.
   */
  restore(data: AsyncIterable<Uint8Array>, at: Position): Awaitable<void>
  /** Absent for an in-memory machine, which is rebuilt from a snapshot and the log at each start. */
  readonly disk?: MachineDisk | undefined
  /**
   * Returns the next replicated time at which the machine needs a batch, for example to expire a TTL. An `Applier`
   * has no timers, so under one, your leader must propose a command when `applier.now()` reaches that time.
   */
  nextDeadline?(): number | null | undefined
}

/** The least amount by which a restore from backup advances the revision. A smaller gap means that commands are missing. */
export const minRevisionJump = 1e9
