/** The store of a Raft member. */

import { type LogStore, UnavailableError } from 'holdfast'
import type { FailpointRegistry } from 'holdfast/failpoints'
import { resolveFailpoints } from 'holdfast/internal'
import { asEtcdRaftStorage, type LogId, RaftStorage, type SnapshotStore } from 'holdfast/raft'
import { encodeFields, FieldReader } from '../base/index.ts'
import type { StoreSettings } from '../context/driver.ts'
import { resolveMemberLimits } from '../context/member-tuning.ts'
import { membershipCodec, votersOf } from '../context/membership.ts'
import { type ConsensusEngine, type EngineMembers, startEtcdRaft } from '../engines/index.ts'
import { type Replica, type ReplicaLog, raftLog } from '../replica/index.ts'
import type { CreateDriver, DriverSettings, MemberStore } from '../replication/driver-setup.ts'
import { LogWriter } from './log-writer.ts'
import { ReadyLoop } from './ready-loop.ts'

export class RaftStore implements MemberStore {
  readonly protocol = 'raft'
  readonly storage: RaftStorage
  readonly logStore: LogStore
  readonly snapshots: SnapshotStore
  readonly replicaLog: ReplicaLog
  readonly #failpoints: FailpointRegistry
  #engine: ConsensusEngine | undefined

  constructor(directory: string, settings: StoreSettings) {
    this.storage = RaftStorage.open(directory, settings)
    this.#failpoints = resolveFailpoints(settings.failpoints)
    this.logStore = this.storage.logStore
    this.snapshots = this.storage.snapshots
    const log = raftLog(this.storage)
    const readStored = log.entries.bind(log)
    const entries: ReplicaLog['entries'] = (from, to, maxBytes) =>
      this.#engine?.entriesInMemory(from, to, maxBytes) ?? readStored(from, to, maxBytes)
    this.replicaLog = Object.assign(log, { entries })
  }

  get term(): number {
    return this.storage.hardState?.currentTerm ?? 0
  }

  found(): void {
    const { storage } = this
    storage.saveSync({
      hardState: { currentTerm: 1, votedFor: undefined, ...storage.hardState, commit: 1 },
      entries: [{ index: 1, term: 1, kind: 'noop', data: new Uint8Array() }],
    })
  }

  async adoptSnapshot(): Promise<void> {
    const { log, snapshots } = this.storage
    const [newest] = snapshots.list()
    if (newest === undefined || newest.index <= log.purgeBoundary.index || log.match(newest).kind === 'same')
      return
    this.install(await snapshots.verify(newest.id), encodeFields([newest.term]))
  }

  beginRestored(firstEntry: Uint8Array): void {
    const { log } = this.storage
    const term = this.term + 1
    this.storage.saveSync({
      hardState: { ...this.storage.hardState, currentTerm: term, votedFor: undefined },
      entries: [{ index: log.lastIndex + 1, term, kind: 'command', data: firstEntry }],
    })
  }

  /** This member's term is at least the one in which the snapshot's entries were committed. */
  originOf(): Uint8Array {
    return encodeFields([this.term])
  }

  install({ index, term }: LogId, origin: Uint8Array): void {
    const currentTerm = new FieldReader(origin).number()
    const hardState = currentTerm > this.term ? { currentTerm, votedFor: undefined } : undefined
    this.storage.saveSync({ hardState, snapshot: { index, term } })
  }

  async loadDriver(settings: DriverSettings, replica: Replica<unknown, unknown>): Promise<CreateDriver> {
    const { id, runtime, blockingWrites, startRaft = startEtcdRaft } = settings
    const { storage } = this
    const membership = replica.membership?.bytes
    let loop: ReadyLoop | undefined
    const engine = await startRaft({
      id,
      storage: {
        ...asEtcdRaftStorage(storage, { membership }, { confState: decodeEngineMembers }),
        snapshot() {
          const info = loop?.snapshotToSend()?.info
          const { lastIndex } = storage.log
          if (!info)
            throw new UnavailableError({ index: lastIndex, lastIndex }, 'A snapshot is being written')
          return { metadata: { ...info, confState: decodeEngineMembers(info.membership) }, open: undefined }
        },
      },
      applied: replica.applied.index,
      electionTicks: resolveMemberLimits(settings).electionTicks,
      fillRandom(bytes) {
        for (const offset of bytes.keys()) bytes[offset] = runtime.random() % 256
      },
    })
    this.#engine = engine
    return (context, parts) => {
      const writer = new LogWriter({
        storage,
        failpoints: this.#failpoints,
        blockingWrites,
        now: () => runtime.now(),
        onFailed: context.fail,
      })
      loop = new ReadyLoop(context, { ...parts, engine, writer })
      return loop
    }
  }

  close(): void {
    this.storage.close()
  }

  abort(): void {
    this.storage.abort()
  }
}

function decodeEngineMembers(bytes: Uint8Array | undefined): EngineMembers {
  const membership = bytes && membershipCodec.decode(bytes)
  return { voters: membership ? votersOf(membership) : [], learners: membership?.learners ?? [] }
}
