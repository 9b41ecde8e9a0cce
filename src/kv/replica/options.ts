/** What a replica can be told. */
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  formatValue,
  InvalidArgumentError,
  resolveFailpoints,
  type StoreObserver,
  silentObserver,
} from '../../base/index.ts'
import type { ApplyReport } from '../key-value-store.ts'
import type { SnapshotManifest } from '../snapshots/manifest.ts'

/** Told of what a replica does by itself. What a listener throws changes nothing. Failures that it gets over are told to the `observer`. */
export interface ReplicaListener {
  /** A batch was applied: the results of its entries, in order. */
  onApplied?(report: ApplyReport): void
  /** A snapshot is durable, and the log was purged behind it as far as it may be. */
  onSnapshot?(manifest: SnapshotManifest): void
  /** The replica cannot go on: abandon or close it, and open log and state machine anew. */
  onFailed?(error: unknown): void
}

/**
 * A snapshot is taken when either is reached. After a snapshot that had more keys, or was longer, it takes as much more: so writing
 * snapshots never costs more than writing the log, however large the state is.
 */
export interface SnapshotPolicy {
  /** Fewest entries since the last one. Default 10,000. */
  readonly entries?: number | undefined
  /** Fewest bytes of commands since the last one. Default 64 MiB. */
  readonly bytes?: number | undefined
  /** Default `stream`. */
  readonly kind?: 'native' | 'stream' | undefined
}

export interface ReplicaOptions {
  /** Whose log this is: noted in the log's metadata, and checked there. A state machine that was told its own must be told the same. */
  readonly clusterId?: string | undefined
  /** Most entries, and bytes of them, that are applied in one turn of the event loop. Default 50 and 4 MiB. */
  readonly batch?: { readonly entries?: number | undefined; readonly bytes?: number | undefined } | undefined
  /** When snapshots are taken; `false`: only by {@link Replica.takeSnapshot}. */
  readonly snapshots?: SnapshotPolicy | false | undefined
  /**
   * How far the log may be purged: to what a durable snapshot covers, so that a peer that needs what is gone can be sent the
   * snapshot (and Raft storage can be recovered); or also to what the state machine itself holds durably. Default `snapshot`.
   */
  readonly purge?: 'snapshot' | 'durableApplied' | undefined
  /** Entries that stay in the log behind a snapshot, for peers that are a little late. Default 1,000. */
  readonly keepEntries?: number | undefined
  readonly listener?: ReplicaListener | undefined
  /** For metrics: `createMetrics` of `holdfast/metrics` makes one. */
  readonly observer?: StoreObserver | undefined
  readonly failpoints?: FailpointRegistry | undefined
}

/** With every default in its place. */
export interface ReplicaSettings {
  readonly clusterId: string | undefined
  readonly batch: { readonly entries: number; readonly bytes: number }
  readonly snapshots:
    | Required<{ readonly [K in keyof SnapshotPolicy]: NonNullable<SnapshotPolicy[K]> }>
    | false
  readonly purge: 'snapshot' | 'durableApplied'
  readonly keepEntries: number
  readonly listener: ReplicaListener
  readonly observer: StoreObserver
  readonly failpoints: FailpointRegistry | undefined
}

/** @throws {InvalidArgumentError} an option is out of its range */
export function settingsOf(options: ReplicaOptions): ReplicaSettings {
  const { entries = 50, bytes = 4 * 1024 * 1024 } = options.batch ?? {}
  const settings: ReplicaSettings = {
    clusterId: options.clusterId,
    batch: { entries, bytes },
    snapshots: options.snapshots !== false && {
      entries: options.snapshots?.entries ?? 10_000,
      bytes: options.snapshots?.bytes ?? 64 * 1024 * 1024,
      kind: options.snapshots?.kind ?? 'stream',
    },
    purge: options.purge ?? 'snapshot',
    keepEntries: options.keepEntries ?? 1000,
    listener: options.listener ?? {},
    observer: options.observer ?? silentObserver,
    failpoints: resolveFailpoints(options.failpoints),
  }
  checkSettings(settings)
  return settings
}

function checkSettings({ batch, snapshots, purge, keepEntries }: ReplicaSettings): void {
  checkAtLeast('batch.entries', batch.entries, 1)
  checkAtLeast('batch.bytes', batch.bytes, 1)
  checkAtLeast('keepEntries', keepEntries, 0)
  if (purge !== 'snapshot' && purge !== 'durableApplied') {
    throw new InvalidArgumentError(
      'purge',
      `Cannot purge to ${formatValue(purge)}: give 'snapshot' or 'durableApplied'`,
    )
  }
  if (snapshots === false) return
  checkAtLeast('snapshots.entries', snapshots.entries, 1)
  checkAtLeast('snapshots.bytes', snapshots.bytes, 1)
}

function checkAtLeast(argument: string, value: unknown, least: number): void {
  if (typeof value === 'number' && value >= least) return
  throw new InvalidArgumentError(
    argument,
    `Cannot use ${formatValue(value)} as ${argument}: give ${least} or more`,
  )
}
