import { randomInt } from 'node:crypto'
import { type Codec, InvalidArgumentError } from 'holdfast'
import type { FailpointRegistry } from 'holdfast/failpoints'
import {
  checkIndex,
  checkObject,
  checkOptions,
  checkPositive,
  checkStoreOptions,
  copyBytes,
  createTransientCborCodec,
  formatValue,
  hitNeverInDoubt,
  resolveFailpoints,
  silentObserver,
} from 'holdfast/internal'
import type { SnapshotStore } from 'holdfast/raft'
import type { Position } from 'holdfast/state-machine'
import type { ClusterObserver } from '../base/index.ts'
import type { MembershipReducer, ReplicaMembership } from './control-state.ts'
import { type BatchMachine, type Machine, toStateMachine } from './machine.ts'
import type { ReplicaLog } from './replica-log.ts'

/** Sources of time and randomness, which a simulation replaces. */
export interface ReplicaRuntime {
  /** Returns monotonic time in milliseconds. */
  now(): number
  /** Returns Unix time in milliseconds. */
  wallTime(): number
  /** Returns a random integer in `[0, 2^48)`. */
  random(): number
}

/** The real clocks and a cryptographic random source. */
export const systemRuntime: ReplicaRuntime = {
  now: () => performance.now(),
  wallTime: () => Date.now(),
  random: () => randomInt(2 ** 48 - 1),
}

/** Options that an engine passes through from its user. */
export interface ReplicaTuning {
  /**
   * Source of replicated time. `wall` follows the leader's Unix time, so TTLs also run during downtime.
   * `uptime` advances only while the cluster has a leader. It must be the same on every member, so a cluster
   * stores it and refuses another. Default: `wall`.
   */
  readonly clock?: 'wall' | 'uptime' | undefined
  /** Time limit for a proposal or read, in milliseconds. Default: 10,000. */
  readonly timeoutMs?: number | undefined
  /** Memory limit for pending proposals. Further ones fail with `OverloadedError`. Default: 64 MiB. */
  readonly maxPendingBytes?: number | undefined
  /**
   * Log bytes between compactions, or the size of the last snapshot if that is larger. An in-memory machine
   * then writes a snapshot, and an on-disk machine only syncs. Each member shortens the interval by up to a
   * quarter, depending on its id, so that they do not compact together. Default: 64 MiB.
   */
  readonly snapshotAfterBytes?: number | undefined
  /** Entries between control records of an on-disk machine, which bounds restart time. Default: 10,000. */
  readonly controlRecordAfterEntries?: number | undefined
  /**
   * Receiver of events, for example from `createMetrics`. A replica defaults to the observer of its log, and
   * refuses this option if the log has none.
   */
  readonly observer?: ClusterObserver | undefined
  /** Default: the registry of a replica's log, or else the process-wide one. */
  readonly failpoints?: FailpointRegistry | undefined
}

/** The property names of {@link ReplicaTuning}, for validating options. */
export const replicaTuningNames = [
  'clock',
  'timeoutMs',
  'maxPendingBytes',
  'snapshotAfterBytes',
  'controlRecordAfterEntries',
  'observer',
  'failpoints',
] as const

/** Callbacks from a replica to its engine. An error thrown while applying stops the replica. */
export interface ReplicaListener {
  /** Called when proposals become ready. Call `sendProposals` soon, ideally once per event loop iteration. */
  onProposals?(): void
  /** Called for each accepted membership change, and after a restore, before `onApplied`. */
  onMembership?(membership: ReplicaMembership): void
  /** Called after a batch or a restore. */
  onApplied?(position: Position): void
  /**
   * Called before a compaction purges through `index`. Return a lower index to keep entries for followers.
   * `logBytes` is the total size of all entries ever applied, by which the engine can bound the retention.
   */
  limitPurge?(index: number, logBytes: number): number
  /**
   * Returns the Unix time in milliseconds that the `wall` clock follows, so that the engine can overrule a wrong
   * local clock. Default: the runtime's `wallTime`.
   */
  wallTime?(): number
  /**
   * Called for each proposed command. Return true to keep it back until `confirmTime` has resolved.
   *
   * @internal
   */
  needsConfirmedTime?(command: unknown): boolean
  /**
   * Called once for each batch of such commands. If it rejects, they fail with `NotCommittedError`.
   *
   * @internal
   */
  confirmTime?(): Promise<void>
  /**
   * Called when a snapshot or control record has failed without harm. The log is kept, and a compaction is
   * retried.
   */
  onCompactionFailed?(error: unknown): void
  /** Called once if the replica stops on an error. Close it afterward. */
  onFailed?(error: unknown): void
}

/** Options for `Replica.open`. */
export interface ReplicaOptions<C, R> extends ReplicaTuning {
  /** The log, from `raftLog` or `paxosLog`. The caller closes its storage after the replica. */
  readonly log: ReplicaLog
  /** The node's snapshot store. Under Raft, use `storage.snapshots`. */
  readonly snapshots: SnapshotStore
  readonly machine: Machine<C, R>
  /** This member's ID, under which it announces its machine version. Default: 0. */
  readonly id?: number | undefined
  /** Returns the IDs of all members. Required if the machine implements several versions. */
  readonly memberIds?: ((membership: Uint8Array | undefined) => Iterable<number>) | undefined
  /** Recorded in snapshots, so that another cluster's are rejected. Default: empty. */
  readonly clusterId?: string | undefined
  /** The founding membership. It overrides any older one, and changes up to its index are ignored. */
  readonly initialMembership?: ReplicaMembership | undefined
  /** Default: each change replaces the membership. */
  readonly reduceMembership?: MembershipReducer | undefined
  /** Default: the system's clocks and randomness. */
  readonly runtime?: ReplicaRuntime | undefined
}

type Defaulted<T> = { readonly [K in keyof T]-?: NonNullable<T[K]> }

/** Validated options with defaults applied. */
export interface ReplicaSettings
  extends Defaulted<Omit<ReplicaOptions<unknown, unknown>, 'initialMembership' | 'failpoints'>> {
  readonly name: string
  readonly machine: BatchMachine<unknown, unknown>
  readonly codec: Codec<unknown>
  readonly version: number
  readonly minVersion: number
  readonly initialMembership: ReplicaMembership | undefined
  hitNeverInDoubt(site: string): void
}

/**
 * Validates the tuning options and applies their defaults. Other properties are ignored.
 *
 * @throws {InvalidArgumentError} If an option is out of range.
 */
export function resolveReplicaTuning(options: ReplicaTuning): Defaulted<ReplicaTuning> {
  const { clock = 'wall', observer = silentObserver } = options
  checkStoreOptions({ observer }, ['observer'])
  if (clock !== 'wall' && clock !== 'uptime')
    throw new InvalidArgumentError(
      'clock',
      `Invalid clock: expected "wall" or "uptime", got ${formatValue(clock)}`,
    )
  const limits = {
    timeoutMs: options.timeoutMs ?? 10_000,
    maxPendingBytes: options.maxPendingBytes ?? 64 * 1024 * 1024,
    snapshotAfterBytes: options.snapshotAfterBytes ?? 64 * 1024 * 1024,
    controlRecordAfterEntries: options.controlRecordAfterEntries ?? 10_000,
  }
  for (const [name, value] of Object.entries(limits)) checkPositive(name, value)
  return { ...limits, clock, observer, failpoints: resolveFailpoints(options.failpoints) }
}

export function resolveReplicaOptions(options: ReplicaOptions<unknown, unknown>): ReplicaSettings {
  checkOptions(options, [
    ...replicaTuningNames,
    'log',
    'snapshots',
    'machine',
    'id',
    'memberIds',
    'clusterId',
    'initialMembership',
    'reduceMembership',
    'runtime',
  ])
  const { log, snapshots, id = 0, clusterId = '', initialMembership, runtime = systemRuntime } = options
  checkObject('log', log?.metadata, 'the result of raftLog() or paxosLog()')
  checkObject('snapshots', snapshots, 'a SnapshotStore')
  checkIndex('id', id)
  const machine = toStateMachine(options.machine)
  const { version = 1, minVersion = 1, codec = createTransientCborCodec() } = machine
  if (version > minVersion && (options.id === undefined || options.memberIds === undefined))
    throw new InvalidArgumentError(
      'memberIds',
      `Cannot upgrade to machine version ${version} without knowing the members. Pass id and memberIds`,
    )
  const { failpoints, ...tuning } = resolveReplicaTuning({
    ...options,
    observer: options.observer ?? log.metadata.observer,
    failpoints: options.failpoints ?? log.metadata.failpoints,
  })
  if (options.observer !== undefined && log.metadata.observer === undefined)
    throw new InvalidArgumentError(
      'observer',
      `The observer would miss the failed writes of log "${log.name}", which has none. Pass it when you open the log`,
    )
  return {
    ...tuning,
    name: log.name,
    log,
    snapshots,
    machine,
    codec,
    version,
    minVersion,
    id,
    clusterId,
    initialMembership: initialMembership && copyInitialMembership(initialMembership),
    runtime,
    memberIds: options.memberIds ?? (() => []),
    reduceMembership: options.reduceMembership ?? ((_, change) => change),
    hitNeverInDoubt: (site) => hitNeverInDoubt(failpoints, site, { log: log.name, operation: site }),
  }
}

function copyInitialMembership({ index, bytes }: ReplicaMembership): ReplicaMembership {
  checkIndex('initialMembership.index', index)
  return { index, bytes: copyBytes('initialMembership.bytes', bytes) }
}
