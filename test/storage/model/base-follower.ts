/**
 * What the followers of Raft and Paxos share: the bookkeeping of their calls, failures and sources, and the
 * checks of their snapshot files. `follower-trial.ts` crashes and fails them.
 */
import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import type { DiskCall, DiskFault, SimulatedDisk } from '../../../src/api/disk.ts'
import {
  ClosedError,
  PoisonedError,
  SharedJournal,
  SnapshotError,
  WriteFailedError,
} from '../../../src/api/holdfast.ts'
import type { ByteSource } from '../../../src/api/raft.ts'
import { Path } from '../../../src/base/files/index.ts'
import { parseSnapshotId } from '../../../src/storage/snapshots/index.ts'
import type { MachineKind } from './leader.ts'

/** The rare states that a follower of either protocol reaches. */
export type RareState =
  | 'a start restores a snapshot'
  | 'a start finds the state ahead of its snapshot'
  | 'a start removes a partial snapshot'
  | 'the follower goes on after an error'
  | 'the follower reopens after an error'
  | 'an installation is not needed'
  | 'a source fails'
  | 'a source ends early'
  | 'a signal aborts a call'
  | 'close() ends a call'

export type JournalKind = 'own' | 'shared'

export interface Setup<Leader, State> {
  readonly machine: MachineKind
  readonly journal: JournalKind
  readonly leader: Leader
  readonly reached: Set<RareState | State>
}

/** The course of a snapshot's source. */
export interface Transfer {
  /** Runs after the first bytes. The rest follows when it resolves. */
  readonly midway?: () => Promise<unknown>
  readonly outcome?: 'fails' | 'ends early' | 'stalls'
  readonly signal?: AbortSignal
}

export interface Failure {
  readonly call: 'open' | 'save' | 'apply' | 'compact' | 'install' | 'read' | 'close'
  readonly error: unknown
}

interface StorageClass<Storage> {
  open(directory: string, options: { fileSystem: SimulatedDisk; create: boolean }): Storage
  openShared(journal: SharedJournal, name: string, options: { create: boolean }): Storage
}

const directory = '/node'
const brokenSource = new Error('The source has failed')

/** `State` names the rare states that are particular to the protocol. */
export abstract class BaseFollower<Leader, Acknowledged, State> {
  readonly disk: SimulatedDisk
  /** What must survive any crash. It is replaced and never modified, so that a trial can keep it. */
  acknowledged: Acknowledged
  /** Called before each system call, like the hook of the disk. */
  onCall: SimulatedDisk['onCall']
  protected readonly setup: Setup<Leader, State>
  readonly #calls = new Set<Promise<unknown>>()
  readonly #failures: Failure[] = []
  #journal: SharedJournal | undefined
  #isClosed = false
  #isLogSlow = false
  #openSources = 0

  constructor(setup: Setup<Leader, State>, disk: SimulatedDisk, acknowledged: Acknowledged) {
    this.setup = setup
    this.disk = disk
    this.acknowledged = acknowledged
    disk.onCall = (call) => {
      if (call.syscall === 'write' && call.path.endsWith('.staging/data')) this.#checkRoom(call.path)
      return this.onCall?.(call) ?? this.#delayLog(call)
    }
  }

  /** The index of a snapshot that covers exactly the entries that have left the log. */
  abstract get boundary(): number

  /** Applies all that it has acknowledged, which the leader has committed. */
  abstract applyAcknowledged(): Promise<void>

  /** Applies what it has acknowledged, fetches the rest of the leader's log, and compacts it. */
  abstract catchUp(by: 'entries' | 'snapshot'): Promise<void>

  /** Opens the storage and the machine, recovers them, and checks them. */
  protected abstract start(create: boolean): Promise<void>

  /** Closes the storage and the machine, if they are open. */
  protected abstract stop(): Promise<void>

  get isClosed(): boolean {
    return this.#isClosed
  }

  open({ create = false } = {}): Promise<void> {
    return this.call('open', async () => {
      this.#isClosed = false
      if (this.#snapshotDirectories().some((name) => name.endsWith('.staging')))
        this.setup.reached.add('a start removes a partial snapshot')
      await this.start(create)
    })
  }

  close(): Promise<void> {
    return this.call('close', async () => {
      this.#isClosed = true
      try {
        await this.stop()
      } finally {
        this.#journal?.close()
      }
    })
  }

  /** From now on, a background write of the log starts only when nothing else is left to do. */
  slowDownLog(): void {
    this.#isLogSlow = true
  }

  /** Resolves once `isTrue` holds, or no call is left that could make it so. */
  async until(isTrue: () => boolean): Promise<void> {
    while (this.#calls.size > 0 && !isTrue()) await setImmediate()
  }

  /** Waits for all calls. Returns those that have failed since the last time, other than by design. */
  async settle(): Promise<Failure[]> {
    while (this.#calls.size > 0) await Promise.allSettled(this.#calls)
    await this.disk.idle()
    assert.equal(this.#openSources, 0, 'a source was not closed')
    return this.#failures.splice(0)
  }

  /** Returns the indexes of the published snapshots, oldest first. */
  publishedIndexes(): number[] {
    return this.#snapshotDirectories().flatMap((name) => parseSnapshotId(name)?.index ?? [])
  }

  protected openStorage<Storage>(storageClass: StorageClass<Storage>, create: boolean): Storage {
    const options = { fileSystem: this.disk, create, segmentBytes: 32_768 }
    if (this.setup.journal === 'shared') this.#journal = SharedJournal.open(directory, options)
    return this.#journal
      ? storageClass.openShared(this.#journal, 'group', { create })
      : storageClass.open(directory, options)
  }

  /** Counts a source as open until the returned function is called. */
  protected countSource(): () => void {
    this.#openSources += 1
    return () => {
      this.#openSources -= 1
    }
  }

  /** Returns `data` as a source that takes the course of `transfer`, and that its reader must close. */
  protected source(data: ByteSource, transfer: Transfer): AsyncIterable<Uint8Array> {
    const chunks = interrupt(data, transfer)
    const closeSource = this.countSource()
    const iterator: AsyncIterator<Uint8Array> = {
      next: () => chunks.next(),
      return: async () => {
        closeSource()
        return { done: true, value: undefined }
      },
    }
    return { [Symbol.asyncIterator]: () => iterator }
  }

  /** Records a failure, so a scenario need not await the call. */
  protected call(call: Failure['call'], run: () => Promise<void>): Promise<void> {
    const result = run()
    const recorded = result
      .catch((error: unknown) => this.#failures.push({ call, error }))
      .finally(() => this.#calls.delete(recorded))
    this.#calls.add(recorded)
    return result
  }

  /** Like `call`, but accepts the rejection that `transfer` or a close must cause. */
  protected transfer(call: Failure['call'], index: number, transfer: Transfer, run: () => Promise<void>) {
    return this.call(call, async () => {
      try {
        await run()
      } catch (error) {
        const state = this.#explain(error, transfer)
        if (state === undefined) throw error
        this.setup.reached.add(state)
        assert(!this.publishedIndexes().includes(index), `snapshot ${index} is published although ${state}`)
        return
      }
      assert(transfer.outcome === undefined, `the call resolves although its source ${transfer.outcome}`)
    })
  }

  #explain(error: unknown, { outcome, signal }: Transfer): RareState | undefined {
    const kind = error instanceof SnapshotError && error.kind
    if (error === brokenSource) return 'a source fails'
    if (signal?.aborted && error === signal.reason) return 'a signal aborts a call'
    if (outcome === 'ends early' && kind === 'corrupt') return 'a source ends early'
    if (this.#isClosed && (kind === 'closed' || error instanceof ClosedError)) return 'close() ends a call'
    return undefined
  }

  /** Only a write to a staging directory can add a snapshot with data. */
  #checkRoom(written: string): void {
    const others = this.#snapshotDirectories().filter((name) => !written.endsWith(`/${name}/data`))
    assert(others.length < 2, `${written} is written beside ${others.join(' and ')}`)
  }

  /** Lists the directories that hold a snapshot's data. It reads a copy of the disk, which has no hook. */
  #snapshotDirectories(): string[] {
    const node = new Path(directory, this.disk.kill())
    const [group] = node.join('groups').exists() ? node.join('groups').names() : []
    const snapshots = (group === undefined ? node : node.join('groups', group)).join('snapshots')
    const hasData = ({ name, kind }: { name: string; kind: string }) =>
      kind === 'directory' && snapshots.join(name, 'data').stat()?.size
    const names = snapshots.exists() ? snapshots.entries().filter(hasData) : []
    return names.map(({ name }) => name).sort()
  }

  #delayLog({ syscall, path }: DiskCall): DiskFault | undefined {
    if (!this.#isLogSlow || syscall !== 'write' || !path.startsWith(`${directory}/segment`)) return undefined
    // The next call of `idle` reports a failed assertion again.
    void this.disk
      .idle()
      .catch(() => undefined)
      .then(() => this.disk.resume())
    return { kind: 'hang' }
  }
}

/** Returns whether the doc comments tell an engine to close the node and open it again after a failure. */
export function needsReopen({ call, error }: Failure): boolean {
  const isInDoubt = error instanceof PoisonedError || (error instanceof WriteFailedError && error.inDoubt)
  return isInDoubt || call === 'open' || call === 'apply' || call === 'close'
}

export async function* interrupt(
  source: ByteSource,
  { midway, outcome }: Transfer,
): AsyncGenerator<Uint8Array> {
  let isFirst = true
  for await (const chunk of source instanceof Uint8Array ? [source] : source) {
    const half = isFirst ? chunk.length >> 1 : 0
    if (isFirst) {
      yield chunk.subarray(0, half)
      // The follower has recorded any failure of those calls.
      await midway?.().catch(() => undefined)
      if (outcome === 'fails') throw brokenSource
      if (outcome === 'ends early') return
      if (outcome === 'stalls') await new Promise(() => undefined)
    }
    isFirst = false
    yield chunk.subarray(half)
  }
}
