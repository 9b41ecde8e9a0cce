/** The store of a Paxos member. */

import { bytesCodec, type LogStore } from 'holdfast'
import { PaxosStorage } from 'holdfast/paxos'
import type { LogId, SnapshotStore } from 'holdfast/raft'
import type { StoreSettings } from '../context/driver.ts'
import { loadOmniPaxos } from '../engines/index.ts'
import { paxosLog, type ReplicaLog } from '../replica/index.ts'
import type { CreateDriver, DriverSettings, MemberStore } from '../replication/driver-setup.ts'
import { decodeControl, encodeControl } from './control.ts'
import { DecidedLog, type SnapshotOrigin } from './decided-log.ts'
import { StepLoop } from './step-loop.ts'

const maxPiecesPerMessage = 8

export class PaxosStore implements MemberStore {
  readonly protocol = 'paxos'
  readonly storage: PaxosStorage<Uint8Array>
  readonly logStore: LogStore
  readonly snapshots: SnapshotStore
  readonly replicaLog: ReplicaLog
  readonly #log: DecidedLog

  constructor(directory: string, settings: StoreSettings) {
    // The replica checks that each trim is covered. Its control record can be the cover, and the storage knows
    // nothing of that.
    this.storage = PaxosStorage.open(directory, {
      ...settings,
      entryCodec: bytesCodec,
      allowUncoveredTrims: true,
    })
    this.logStore = this.storage.logStore
    this.snapshots = this.storage.snapshots
    try {
      this.#log = new DecidedLog(this.storage)
    } catch (error) {
      this.abort()
      throw error
    }
    // Each member may trim its log independently. A peer that needs trimmed entries is refused before its
    // messages reach the engine (see `Configuration`), and catches up from a snapshot instead.
    const purge = ({ index }: LogId): void => this.#log.trim(index)
    this.replicaLog = Object.assign(paxosLog(this.storage), { purge })
  }

  get term(): number {
    return this.#log.term
  }

  /** The index at which the current configuration starts. */
  get startIndex(): number {
    return this.#log.startIndex
  }

  found(): void {
    this.#log.begin(new Uint8Array())
  }

  async adoptSnapshot(): Promise<void> {
    const log = this.#log
    const [newest] = this.snapshots.list()
    // The snapshot may be a peer's that was not installed yet. The accepted entries below it may then differ
    // from the decided ones, so an on-disk machine must not replay them.
    if (newest !== undefined && newest.index > this.logStore.firstIndex) {
      await this.snapshots.verify(newest.id)
      if (newest.index > log.decidedIndex) log.passStopSign()
      this.#startAtSnapshot(newest.index, { startIndex: log.startIndex, ballot: log.promise })
    }
  }

  beginRestored(firstEntry: Uint8Array): void {
    this.#log.begin(firstEntry)
  }

  originOf(index: number): Uint8Array {
    return encodeControl({ kind: 'snapshot', origin: this.#log.originOf(index) })
  }

  install({ index }: LogId, origin: Uint8Array): void {
    const message = decodeControl(origin)
    if (message?.kind !== 'snapshot') throw new Error('a peer sent a snapshot without its origin')
    this.#log.passStopSign()
    this.#startAtSnapshot(index, message.origin)
  }

  /** Removes the entries that a snapshot at `index` covers, whether or not this log has decided them. */
  #startAtSnapshot(index: number, origin: SnapshotOrigin): void {
    const log = this.#log
    if (index > log.decidedIndex) log.skipTo(index, origin)
    else log.trim(index)
  }

  async loadDriver({ pieceBytes = 2 ** 20 }: DriverSettings): Promise<CreateDriver> {
    const startEngine = await loadOmniPaxos()
    const maxMessageBytes = maxPiecesPerMessage * pieceBytes
    return (context, parts) =>
      new StepLoop(context, { ...parts, log: this.#log, startEngine, pieceBytes, maxMessageBytes })
  }

  close(): void {
    this.storage.close()
  }

  abort(): void {
    this.storage.abort()
  }
}
