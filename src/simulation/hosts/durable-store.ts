/**
 * Checks what a message claims about its sender against the disk that the worst power failure would leave.
 *
 * An injected crash exposes a reply that was sent before its flush only if the crash falls between the two,
 * and the peers then rely on the lost data. This check needs neither condition, so it fails at the first such
 * reply.
 */
import { AssertionError } from 'node:assert'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { bytesCodec } from '../../base/codec/index.ts'
import { findStoreKinds, Path } from '../../base/files/index.ts'
import {
  CorruptionError,
  checkDirectory,
  checkObject,
  invalidArgument,
  type LogId,
  type Protocol,
} from '../../base/index.ts'
import { SimulatedDisk } from '../../disk/index.ts'
import {
  groupsDirectoryName,
  type LogStore,
  openCheckableLogView,
  openSharedJournalView,
  readCodecName,
} from '../../storage/log/index.ts'
import { RaftStorage, raftMetaKeys } from '../../storage/raft/index.ts'
import { SnapshotStore } from '../../storage/snapshots/index.ts'
import { type Claim, checkClaim, type PaxosClaim, type RaftClaim } from './claims.ts'
import { StoredPaxos, StoredRaft, type StoredState } from './stored-state.ts'

/** A claim that a power failure would make false. */
export interface Breach {
  /** What the sender did, such as "granted its vote in term 5 before that vote was durable". */
  readonly offense: string
  /** The durable state. */
  readonly onDisk: string
}

/**
 * Asserts that `claim` would hold if `disk` lost power now, and with it every unflushed change. Call it
 * wherever your test harness sends a message. It does not affect the disk or the open store.
 *
 * @param directory The directory that was passed to `open` of `RaftStorage`, `Acceptor` or `PaxosStorage`. For a
 *   group in a shared journal, pass the name of its log, which is `DIRECTORY#name`.
 * @throws {AssertionError} If the claim would not hold. The message shows the durable state.
 * @throws {InvalidArgumentError} If the claim is malformed.
 * @throws {IdentityMismatchError} If the store is of another kind or protocol than the claim.
 * @throws {LogNotFoundError} If `directory` has no store.
 */
export function assertDurable(disk: SimulatedDisk, directory: string, claim: RaftClaim | PaxosClaim): void {
  if (!(disk instanceof SimulatedDisk)) throw invalidArgument('disk', 'a SimulatedDisk', disk)
  checkDirectory(directory)
  checkObject('claim', claim, 'a claim such as { term, vote } or { promise }')
  const isPaxos = !('term' in claim) && ['promise', 'acceptedRound', 'snapshot'].some((name) => name in claim)
  const protocol = isPaxos ? 'paxos' : 'raft'
  checkClaim(claim, protocol)
  const breach = new DurableStore(disk, directory, protocol).findBreach(claim)
  if (breach === undefined) return
  const message = `The node in ${directory} ${formatBreach(claim, breach)}`
  throw new AssertionError({ message, stackStartFn: assertDurable })
}

/** @param message The message that made the claim, formatted. */
export function formatBreach(claim: Claim, { offense, onDisk }: Breach, message?: string): string {
  const lines = [
    ...(message === undefined ? [] : [`Message: ${message}`]),
    `Claim:   ${formatClaim(claim)}`,
    `On disk: ${onDisk}`,
  ]
  return [offense, ...lines].join('\n  ')
}

function formatClaim(claim: Claim): string {
  const fields = Object.entries(claim).filter(([, value]) => value !== undefined)
  const position = (value: Partial<LogId>) =>
    value.index === undefined ? value : { index: value.index, term: value.term }
  return inspect(Object.fromEntries(fields.map(([name, value]) => [name, position(value)])), {
    breakLength: Number.POSITIVE_INFINITY,
  })
}

/** The durable part of a store on a running disk. It is read again only after a flush. */
export class DurableStore {
  readonly disk: SimulatedDisk
  readonly #directory: string
  readonly #protocol: Protocol
  #cached: { readonly flushes: number; readonly state: StoredState } | undefined

  constructor(disk: SimulatedDisk, directory: string, protocol: Protocol) {
    this.disk = disk
    this.#directory = directory
    this.#protocol = protocol
  }

  get state(): StoredState {
    const { flushes } = this.disk
    if (this.#cached?.flushes !== flushes) this.#cached = { flushes, state: this.#read() }
    return this.#cached.state
  }

  findBreach(claim: Claim, open?: StoredState): Breach | undefined {
    try {
      const offense = this.state.findOffense(claim, open)
      return offense === undefined ? undefined : { offense, onDisk: this.state.describe() }
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error
      const offense = 'sent a message although a power failure would corrupt its store'
      return { offense, onDisk: error.message }
    }
  }

  /** Nothing has to be closed, because the view is on a disk of its own. */
  #read(): StoredState {
    const fileSystem = this.disk.crash({ unsynced: 'lost' })
    const { log, home } = openView(this.#directory, fileSystem)
    const snapshots = SnapshotStore.view(join(home, 'snapshots'), { fileSystem })
    if (this.#protocol === 'paxos') return new StoredPaxos(log, snapshots)
    // The checks decode no data, so they only have to present the name of the store's codec.
    const codec = { ...bytesCodec, name: readCodecName(log, raftMetaKeys.codec) }
    return new StoredRaft(new RaftStorage({ log, snapshots }, { codec }))
  }
}

/** Opens a log, given as a directory or as `DIRECTORY#name`. `home` is the directory of its node or group. */
function openView(location: string, fileSystem: SimulatedDisk): { log: LogStore; home: string } {
  // A directory can have a `#` in its name, but a log cannot.
  const [, directory = location, name] = /^(.*)#([^#]+)$/s.exec(location) ?? []
  const journal = new Path(directory, fileSystem)
  if (name === undefined || !findStoreKinds(journal).includes('shared journal'))
    return { log: openCheckableLogView(new Path(location, fileSystem)).view, home: location }
  const log = openSharedJournalView(journal).openLog(name)
  return { log, home: join(directory, groupsDirectoryName, log.id) }
}
