/** Options shared by all key-value store backends. */
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import type { StoreObserver } from '../../base/index.ts'
import { checkIndex, InvalidArgumentError, resolveFailpoints } from '../../base/index.ts'
import type { Codec } from '../../codec/index.ts'
import type { SnapshotStore } from '../../raft/index.ts'
import { type BatchLimits, defaultBatchLimits } from '../core/check-batch.ts'
import { commandCodec, type TimedCommand } from '../core/command.ts'
import type { StateFormat } from '../core/values.ts'

export interface StateMachineOptions {
  /** Name used in errors, events and metrics. Default: `state`. */
  readonly name?: string | undefined
  /**
   * Cluster ID of 0 to 64 characters, stored at creation. State and snapshots with a different ID are
   * rejected. Default: empty.
   */
  readonly clusterId?: string | undefined
  /** Whether commands may set TTLs. Fixed at creation. Default: true. */
  readonly isTtlEnabled?: boolean | undefined
  /** Decoder for commands passed as bytes. Default: `commandCodec`. */
  readonly codec?: Pick<Codec<TimedCommand>, 'decode'> | undefined
  readonly failpoints?: FailpointRegistry | undefined
  readonly observer?: StoreObserver | undefined
  readonly batchLimits?: Partial<BatchLimits> | undefined
  /** Maximum number of expired keys to garbage-collect per batch, from 0 to 2^53 - 1. Default: 64. */
  readonly collectPerApply?: number | undefined
  /** Age at which a view is released automatically, at least 1 ms. Default: 10,000. */
  readonly maxViewAgeMs?: number | undefined
  /** Number of usable snapshots to retain, at least 1. Default: 2. */
  readonly snapshotsKept?: number | undefined
  /**
   * Snapshot store, which the caller must close after the state machine. Default: a private store in the
   * `snapshots` subdirectory.
   */
  readonly snapshots?: SnapshotStore | undefined
}

/** Validated options with defaults applied. */
export interface StateMachineSettings
  extends Pick<StateMachineOptions, 'failpoints' | 'observer' | 'snapshots'> {
  readonly format: StateFormat
  readonly decode: (bytes: Uint8Array) => TimedCommand
  readonly limits: BatchLimits
  readonly collectPerApply: number
  readonly maxViewAgeMs: number
  readonly snapshotsKept: number
}

const maxClusterIdLength = 64

/** @throws {InvalidArgumentError} If an option is out of range. */
export function resolveStateMachineOptions(options: StateMachineOptions): StateMachineSettings {
  const { clusterId = '', isTtlEnabled = true, codec = commandCodec, collectPerApply = 64 } = options
  const { maxViewAgeMs = 10_000, snapshotsKept = 2, observer, snapshots } = options
  if (typeof clusterId !== 'string' || clusterId.length > maxClusterIdLength) {
    throw new InvalidArgumentError(
      'clusterId',
      `Invalid clusterId: expected a string of at most ${maxClusterIdLength} characters`,
    )
  }
  checkIndex('collectPerApply', collectPerApply)
  checkPositive('maxViewAgeMs', maxViewAgeMs)
  checkPositive('snapshotsKept', snapshotsKept)
  return {
    failpoints: resolveFailpoints(options.failpoints),
    observer,
    snapshots,
    format: Object.freeze({ clusterId, isTtlEnabled }),
    decode: (bytes) => codec.decode(bytes),
    limits: { ...defaultBatchLimits, ...options.batchLimits },
    collectPerApply,
    maxViewAgeMs,
    snapshotsKept,
  }
}

function checkPositive(argument: string, value: number): void {
  checkIndex(argument, value)
  if (value === 0) throw new InvalidArgumentError(argument, `Invalid ${argument} 0: expected at least 1`)
}
