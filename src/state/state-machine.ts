/**
 * Interfaces for replicated state machines.
 *
 * @see hashicorp/raft's `BatchingFSM` and dragonboat's `IOnDiskStateMachine`
 */

import type { Codec } from '../../base/codec/index.ts'
import {
  type CorruptionError,
  checkObject,
  formatValue,
  InvalidArgumentError,
  isThenable,
  type LogId,
} from '../../base/index.ts'
import { MachineFailedError } from './errors.ts'

/** A value, or a promise of it. */
export type Awaitable<T> = T | PromiseLike<T>

/** A point in the replicated history. Identical on every replica. `term` is 0 under Paxos. */
export interface Position extends LogId {
  /** Replicated time in milliseconds, assigned by the leader. Never decreases. */
  readonly time: number
  /**
   * Number of commands applied up to and including this point. Use it as a fencing token: it is unique and
   * increasing, whereas all commands of one log entry share an `index`. A restore from backup makes it jump.
   */
  readonly revision: number
  /** Machine version in force. See {@link MachineTraits.version}. */
  readonly version: number
}

/** A committed command and its position. */
export interface CommittedCommand<C> extends Position {
  readonly command: C
}

/** A point-in-time image of a machine's state. */
export interface MachineSnapshot {
  /** The encoded state. Each chunk is copied before the next is requested. */
  readonly data: Iterable<Uint8Array> | AsyncIterable<Uint8Array>
  /** Whether to pause applying until `data` is consumed, so that it can read live state. Default: false. */
  readonly blocksApply?: boolean | undefined
  /**
   * Whether `data` can be iterated repeatedly and concurrently until `release`, with the same bytes each time.
   * An on-disk machine's image is then sent to peers directly, and needs no disk space. It cannot be combined
   * with `blocksApply`. Default: false.
   */
  readonly isRepeatable?: boolean | undefined
  /** Frees the image. Called exactly once, even if `data` was not consumed. */
  release?(): Awaitable<void>
}

/** The fields of a {@link Position} that an on-disk machine must store. All are 0 for an empty state. */
export type StoredPosition = Pick<Position, 'index' | 'term' | 'time'>

/** What a replica passes to {@link MachineDisk.open}. */
export interface MachineOwner {
  /** Identifies the node's log. A machine can record it to reject another node's log. */
  readonly storeId: string
  /**
   * Reports corruption that the machine found outside the replica's calls, for example in a read. It has the
   * same effect as throwing `error` from `applyBatch`.
   */
  readonly onCorrupt?: ((error: CorruptionError) => void) | undefined
}

/** Lifecycle of a machine that keeps its state on disk and resumes from it after a restart. */
export interface MachineDisk {
  /**
   * Recovers the state and returns the position last stored by `applyBatch` or `restore`.
   *
   * After a storage failure, a member calls {@link close} and then this method again, until it succeeds. It
   * must then forget what it holds in memory. After a failed fsync, the page cache can hold data that is not on
   * the disk, so write the recovered data again or discard it: a second fsync is not enough.
   *
   * @throws {CorruptionError} If the state is corrupt. See {@link discard}.
   */
  open(owner: MachineOwner): Awaitable<StoredPosition>
  /** Makes every applied batch durable. The replica may then purge the log entries of those batches. */
  flush(): Awaitable<void>
  /** Releases the machine's files. Called once for each `open` that succeeded. */
  close(): Awaitable<void>
  /**
   * Deletes the state, however corrupt, so that the next {@link open} finds an empty one. It must be atomic and
   * durable. Called while the machine is closed, and only once a snapshot to replace the state is verified and
   * durable. Without this method, a member cannot repair a corrupt state, and stops instead.
   */
  discard?(): Awaitable<void>
}

/** Optional properties shared by both forms of state machine. */
export interface MachineTraits<C> {
  /** Codec for commands. Default: CBOR. */
  readonly codec?: Codec<C> | undefined
  /**
   * Newest version of the rules that this code implements, from 1 to 2^32 - 1. Default: 1.
   *
   * The version in force rises once every member supports it. Apply each command, and encode each snapshot,
   * according to the version in its {@link Position}, because replaying with new rules would change history.
   */
  readonly version?: number | undefined
  /** Oldest version that this code still implements, and the first version of a new cluster. Default: 1. */
  readonly minVersion?: number | undefined
  /**
   * Returns a checksum of the state at `at`, which members compare in order to detect divergence. It must depend
   * only on the commands applied, so not on a restart, a restore or the release of the code. Called between two
   * batches, about once a second while the state changes. Default: no comparison.
   */
  checksum?(at: Position): Awaitable<number | string>
}

/**
 * A deterministic state machine: its state and results must depend only on the commands and their positions.
 * The replica never overlaps calls, but may read a snapshot's `data` during `applyBatch` and `disk.flush`.
 */
export interface StateMachine<C, R> extends MachineTraits<C> {
  /**
   * Applies commands in order and returns one result for each. Duplicates have been removed, so indexes have
   * gaps and the list may be empty. An on-disk machine stores `through` atomically with the effects.
   *
   * A `WriteFailedError` that is not in doubt declares that nothing was applied, and the batch is retried.
   * Any other error stops the replica.
   */
  applyBatch(commands: readonly CommittedCommand<C>[], through: Position): Awaitable<readonly R[]>
  /** Captures the state between two batches. */
  snapshot(at: Position): Awaitable<MachineSnapshot>
  /**
   * Replaces the entire state. Chunk boundaries are arbitrary. An on-disk machine must read `data` to its end
   * and then switch atomically and durably, storing `at` as its position.
   */
  restore(data: AsyncIterable<Uint8Array>, at: Position): Awaitable<void>
  /** Absent for an in-memory machine, which is rebuilt from a snapshot and the log at each start. */
  readonly disk?: MachineDisk | undefined
  /** Returns the next replicated time at which the machine needs a batch, for example to expire a TTL. */
  nextDeadline?(): number | null | undefined
}

/** Shorthand for an in-memory {@link StateMachine} that applies one command at a time. */
export interface SimpleMachine<C, R> extends MachineTraits<C> {
  /**
   * Applies a command deterministically and returns the result of its proposal. An error stops the replica.
   */
  apply(command: C, at: Position): Awaitable<R>
  /**
   * Encodes the entire state. An array is written in the background and must not be modified afterward. Any
   * other iterable pauses applying until it ends, so it may read the live state.
   */
  save(at: Position): Awaitable<MachineSnapshot['data']>
  /** Replaces the entire state with the output of `save`. Chunk boundaries are arbitrary. */
  load(data: AsyncIterable<Uint8Array>, at: Position): Awaitable<void>
}

/** Either form of state machine. */
export type Machine<C, R> = StateMachine<C, R> | SimpleMachine<C, R>

/**
 * Returns `position` with a version that `machine` implements. They differ only in a new cluster, where the
 * version in force is 1 until the first proposal raises it to `minVersion`.
 */
export function withMinVersion(position: Position, { minVersion = 1 }: MachineTraits<unknown>): Position {
  return position.version < minVersion ? { ...position, version: minVersion } : position
}

/**
 * Validates `machine` and converts the shorthand form to the full one.
 *
 * @throws {InvalidArgumentError} If a method is missing or a version is out of range.
 */
export function toStateMachine<C, R>(machine: Machine<C, R>): StateMachine<C, R> {
  checkObject('machine', machine, '{ apply, save, load } or { applyBatch, snapshot, restore }')
  const { version = 1, minVersion = 1, codec } = machine
  if (
    ![version, minVersion].every(Number.isInteger) ||
    minVersion < 1 ||
    minVersion > version ||
    version >= 2 ** 32
  )
    throw new InvalidArgumentError(
      'machine',
      `Invalid machine version ${formatValue(version)} with minVersion ${formatValue(minVersion)}: ` +
        'expected integers with 1 <= minVersion <= version < 2^32',
    )
  if (codec !== undefined) checkMethods('machine.codec', codec, ['encode', 'decode'])
  if (machine.checksum !== undefined) checkMethods('machine', machine, ['checksum'])
  if ('applyBatch' in machine || 'disk' in machine || 'nextDeadline' in machine) {
    const full = machine as StateMachine<C, R>
    checkMethods('machine', full, ['applyBatch', 'snapshot', 'restore'])
    if (full.disk !== undefined) checkMethods('machine.disk', full.disk, ['open', 'flush', 'close'])
    if (full.disk?.discard !== undefined) checkMethods('machine.disk', full.disk, ['discard'])
    return full
  }
  checkMethods('machine', machine, ['apply', 'save', 'load'])
  return {
    codec,
    version,
    minVersion,
    ...(machine.checksum && { checksum: machine.checksum.bind(machine) }),
    applyBatch: (commands) => applyEach(machine, commands),
    snapshot(at) {
      const data = machine.save(at)
      return isThenable(data) ? Promise.resolve(data).then(toSnapshot) : toSnapshot(data)
    },
    restore: (data, at) => machine.load(data, at),
  }
}

function toSnapshot(data: MachineSnapshot['data']): MachineSnapshot {
  return { data, blocksApply: !Array.isArray(data) }
}

async function applyEach<C, R>(
  machine: SimpleMachine<C, R>,
  commands: readonly CommittedCommand<C>[],
): Promise<R[]> {
  const results: R[] = []
  for (const { command, index, term, time, revision, version } of commands) {
    try {
      const result = machine.apply(command, { index, term, time, revision, version })
      results.push(isThenable(result) ? await result : result)
    } catch (error) {
      // Wrap recoverable write errors too, because a retry would apply the earlier commands twice.
      throw new MachineFailedError(index, error)
    }
  }
  return results
}

function checkMethods(argument: string, value: object, methods: readonly string[]): void {
  const missing = methods.filter((name) => typeof Reflect.get(Object(value), name) !== 'function')
  if (missing.length === 0) return
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument}: it lacks ${missing.join(' and ')}. Implement ${methods.join(', ')}`,
  )
}
