/** Takes a replica's snapshots when they are due, and purges its log behind them: never beyond what is durable elsewhere. */

import type { ReplicaSite } from '../../base/index.ts'
import { hitFailpoint, notify, PurgeRefusedError, reasonOf } from '../../base/index.ts'
import type { KeyValueStore } from '../key-value-store.ts'
import type { SnapshotManifest } from '../snapshots/manifest.ts'
import type { ReplicaSettings } from './options.ts'
import type { ReplicatedLog } from './replicated-log.ts'

export interface SnapshotKeeperParts {
  readonly log: ReplicatedLog
  readonly machine: KeyValueStore
  readonly settings: ReplicaSettings
  /** The newest that is durable. */
  readonly snapshot: SnapshotManifest | undefined
}

export class SnapshotKeeper {
  readonly #parts: SnapshotKeeperParts
  /** The newest that is durable. */
  #snapshot: SnapshotManifest | undefined
  /** Applied since the last snapshot was begun. */
  #entries = 0
  #bytes = 0
  #taking: Promise<SnapshotManifest> | undefined
  #isEnded = false

  constructor(parts: SnapshotKeeperParts) {
    this.#parts = parts
    this.#snapshot = parts.snapshot
  }

  /** How far the log may be purged now. */
  get coveredIndex(): number {
    const { settings, machine } = this.#parts
    const index = this.#snapshot?.applied.index ?? 0
    return settings.purge === 'snapshot' ? index : Math.max(index, machine.durableApplied().index)
  }

  /** Entries were applied: takes a snapshot if one is due. */
  note(entries: number, bytes: number): void {
    const { snapshots } = this.#parts.settings
    this.#entries += entries
    this.#bytes += bytes
    if (snapshots === false || this.#isEnded) return
    const { counts, bytes: snapshotBytes = 0 } = this.#snapshot ?? {}
    const isDue =
      this.#entries >= Math.max(snapshots.entries, counts?.keys ?? 0) ||
      this.#bytes >= Math.max(snapshots.bytes, snapshotBytes)
    // The observer is told of a failure; who asks for a snapshot himself is told by the promise.
    if (isDue) this.take().catch(() => undefined)
  }

  /** Entries through `index` were applied by earlier processes: a node that restarts often must take its snapshots too. */
  noteFound(index: number): void {
    const from = this.#snapshot?.applied.index ?? 0
    if (index > from) this.note(index - from, 0)
  }

  /** `snapshot` is durable. */
  noteSnapshot(snapshot: SnapshotManifest): void {
    if (snapshot.applied.index > (this.#snapshot?.applied.index ?? 0)) this.#snapshot = snapshot
  }

  take(): Promise<SnapshotManifest> {
    this.#taking ??= this.#take().finally(() => {
      this.#taking = undefined
      // What was applied meanwhile may be enough for the next one.
      this.note(0, 0)
    })
    return this.#taking
  }

  /** @throws {PurgeRefusedError} */
  purge(index: number | undefined): void {
    const { log, settings } = this.#parts
    const { coveredIndex } = this
    const through = index ?? Math.max(coveredIndex - settings.keepEntries, 0)
    if (through > coveredIndex) throw new PurgeRefusedError(log.name, through, coveredIndex)
    if (through <= log.purgeBoundary.index) return
    this.#failIfAsked('replica.purge.before', 'purge')
    log.purge({ index: through, term: log.term(through) })
    this.#failIfAsked('replica.purge.after', 'purge')
  }

  /** Nothing is begun any more. */
  end(): void {
    this.#isEnded = true
  }

  /** Resolves when none is being taken. */
  async idle(): Promise<void> {
    await this.#taking?.catch(() => undefined)
  }

  async #take(): Promise<SnapshotManifest> {
    const { log, machine, settings } = this.#parts
    const { listener, observer, snapshots } = settings
    try {
      this.#entries = 0
      this.#bytes = 0
      this.#failIfAsked('replica.snapshot.before', 'take a snapshot')
      const kind = snapshots === false ? 'stream' : snapshots.kind
      const manifest = await machine.createSnapshot({ kind })
      this.#failIfAsked('replica.snapshot.after', 'take a snapshot')
      this.noteSnapshot(manifest)
      if (!this.#isEnded) this.purge(undefined)
      notify(() => listener.onSnapshot?.(manifest))
      return manifest
    } catch (error) {
      // One that the end of the replica cut short has not failed.
      if (!this.#isEnded)
        notify(() => observer.onReplicaSnapshotFailure?.({ log: log.name, reason: reasonOf(error), error }))
      throw error
    }
  }

  #failIfAsked(site: ReplicaSite, operation: string): void {
    const { log, settings } = this.#parts
    hitFailpoint(settings.failpoints, site, { log: log.name, operation })
  }
}
