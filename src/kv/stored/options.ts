/** What every state machine takes, whatever it keeps its state in. */
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import type { StoreObserver } from '../../base/index.ts'
import { checkIndex, failpointsOr, InvalidArgumentError } from '../../base/index.ts'
import type { Codec } from '../../codec/index.ts'
import type { SnapshotStore } from '../../raft/index.ts'
import { type BatchLimits, batchLimitsDefault } from '../core/check-batch.ts'
import { commandCodec, type TimedCommand } from '../core/command.ts'
import type { StateFormat } from '../core/values.ts'

export interface StateMachineOptions {
  /** In errors, events and metrics. Default `state`. */
  readonly name?: string | undefined
  /** Whose state this is, written down at creation: 0 to 64 characters. Another cluster's is refused. Default: none. */
  readonly clusterId?: string | undefined
  /** Whether commands may give keys a time to live; written down at creation. Default true. */
  readonly isTtlEnabled?: boolean | undefined
  /** For entries that are bytes. Default: that of `encodeCommand`. */
  readonly codec?: Pick<Codec<TimedCommand>, 'decode'> | undefined
  readonly failpoints?: FailpointRegistry | undefined
  readonly observer?: StoreObserver | undefined
  readonly batchLimits?: Partial<BatchLimits> | undefined
  /** Most expired keys that are removed with each batch. 0 to 2^53 - 1. Default 64. */
  readonly collectPerApply?: number | undefined
  /** After this long a view ends by itself. Default 10,000. */
  readonly viewAgeMaxMs?: number | undefined
  /** How many usable snapshots are kept. 1 or more. Default 2. */
  readonly snapshotsKept?: number | undefined
  /** Where snapshots are kept: the caller's, who closes it later. Default: one of its own, in `snapshots` of its directory. */
  readonly snapshots?: SnapshotStore | undefined
}

/** The same, with every default in its place. */
export interface StateMachineSettings
  extends Pick<StateMachineOptions, 'failpoints' | 'observer' | 'snapshots'> {
  readonly format: StateFormat
  readonly decode: (bytes: Uint8Array) => TimedCommand
  readonly limits: BatchLimits
  readonly collectPerApply: number
  readonly viewAgeMaxMs: number
  readonly snapshotsKept: number
}

const clusterIdCharactersMax = 64

/** @throws {InvalidArgumentError} an option is out of range */
export function settingsOf(options: StateMachineOptions): StateMachineSettings {
  const { clusterId = '', isTtlEnabled = true, codec = commandCodec, collectPerApply = 64 } = options
  const { viewAgeMaxMs = 10_000, snapshotsKept = 2, observer, snapshots } = options
  if (typeof clusterId !== 'string' || clusterId.length > clusterIdCharactersMax) {
    throw new InvalidArgumentError(
      'clusterId',
      `Cannot use this clusterId: give at most ${clusterIdCharactersMax} characters`,
    )
  }
  checkIndex('collectPerApply', collectPerApply)
  checkPositive('viewAgeMaxMs', viewAgeMaxMs)
  checkPositive('snapshotsKept', snapshotsKept)
  return {
    failpoints: failpointsOr(options.failpoints),
    observer,
    snapshots,
    format: Object.freeze({ clusterId, isTtlEnabled }),
    decode: (bytes) => codec.decode(bytes),
    limits: { ...batchLimitsDefault, ...options.batchLimits },
    collectPerApply,
    viewAgeMaxMs,
    snapshotsKept,
  }
}

function checkPositive(argument: string, value: number): void {
  checkIndex(argument, value)
  if (value === 0) throw new InvalidArgumentError(argument, `Cannot use 0 as ${argument}: give 1 or more`)
}
