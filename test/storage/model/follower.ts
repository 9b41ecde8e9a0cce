/**
 * The follower in `follower.model.slow.ts`. It makes the calls that an engine would, records what it has
 * acknowledged, and compares itself with the leader after each start and each `apply`.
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
import type { Command } from '../../../src/api/kv.ts'
import { type LogId, RaftStorage, type Vote } from '../../../src/api/raft.ts'
import { Applier, type StateMachine } from '../../../src/api/state-machine.ts'
import { Path } from '../../../src/base/files/index.ts'
import { parseSnapshotId } from '../../../src/storage/snapshots/index.ts'
import { createSubject, type Leader, lastIndex, type MachineKind, type Subject } from './leader.ts'

export type RareState =
  | 'a start completes an installation'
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

export interface Setup {
  readonly machine: MachineKind
  readonly journal: 'own' | 'shared'
  readonly leader: Leader
  readonly reached: Set<RareState>
}

/** What the follower has promised, and so must survive any crash. */
export interface Acknowledged {
  readonly vote: Vote
  /** The index through which the log agrees with that of the leader. */
  readonly index: number
  /** The last entry of a deposed leader. It may be lost only by being replaced. */
  readonly divergent?: LogId
  /** The index of the last snapshot that was installed. */
  readonly installed: number
}

export const nothing: Acknowledged = { vote: { currentTerm: 0, votedFor: undefined }, index: 0, installed: 0 }

/** The course of a snapshot's source. */
interface Transfer {
  /** Runs after the first bytes. The rest follows when it resolves. */
  readonly midway?: () => Promise<unknown>
  readonly outcome?: 'fails' | 'ends early' | 'stalls'
  readonly signal?: AbortSignal
}

export interface Failure {
  readonly call: 'open' | 'save' | 'apply' | 'compact' | 'install' | 'read' | 'close'
  readonly error: unknown
}

interface Running extends Subject {
  readonly storage: RaftStorage
  readonly applier: Applier<Command, unknown>
}

const directory = '/node'
const brokenSource = new Error('The source has failed')

export class Follower {
  readonly disk: SimulatedDisk
  acknowledged: Acknowledged
  /** Called before each system call, like the hook of the disk. */
  onCall: SimulatedDisk['onCall']
  readonly #setup: Setup
  readonly #calls = new Set<Promise<unknown>>()
  readonly #failures: Failure[] = []
  #journal: SharedJournal | undefined
  #running: Running | undefined
  #isClosed = false
  #isLogSlow = false
  #openSources = 0
  #nextCapture: Transfer = {}

  constructor(setup: Setup, disk: SimulatedDisk, acknowledged: Acknowledged) {
    this.#setup = setup
    this.disk = disk
    this.acknowledged = acknowledged
    disk.onCall = (call) => {
      if (call.syscall === 'write' && call.path.endsWith('.staging/data')) this.#checkRoom(call.path)
      return this.onCall?.(call) ?? this.#delayLog(call)
    }
  }

  get storage(): RaftStorage {
    return this.#node.storage
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  get #node(): Running {
    return this.#running ?? assert.fail('the follower has never been opened')
  }

  open({ create = false } = {}): Promise<void> {
    return this.#call('open', async () => {
      const { leader, reached, machine: kind } = this.#setup
      this.#isClosed = false
      if (this.#snapshotDirectories().some((name) => name.endsWith('.staging')))
        reached.add('a start removes a partial snapshot')
      const storage = this.#openStorage(create)
      // Before the recovery, which would complete an installation that was acknowledged too early.
      this.#checkAcknowledged(storage)
      const { purgeBoundary } = storage.log
      const { machine, read } = createSubject(kind, storage)
      let hasRestored = false
      const watched = this.#watch(machine, () => {
        hasRestored = true
      })
      const { applier, recovery } = await Applier.open(storage, watched)
      this.#running = { storage, applier, machine, read }
      const { index } = recovery.applied
      assert.deepEqual(
        recovery.membership && new Uint8Array(recovery.membership),
        index === 0 ? undefined : leader.at(index).members,
      )
      this.#checkState()
      if (recovery.purgeBoundary.index > purgeBoundary.index) reached.add('a start completes an installation')
      if (hasRestored) reached.add('a start restores a snapshot')
      if (applier.applied.index > index) reached.add('a start finds the state ahead of its snapshot')
    })
  }

  /** Votes for the leader, and saves its entries through `index`. */
  save(index: number): Promise<void> {
    return this.#call('save', async () => {
      const { leader } = this.#setup
      const currentTerm = Math.max(this.storage.hardState?.currentTerm ?? 0, leader.at(index).entry.term)
      const vote = { currentTerm, votedFor: 'leader' }
      const commit = Math.min(index, this.acknowledged.index)
      await this.storage.save({ hardState: { ...vote, commit }, entries: leader.entries(1, index + 1) })
      this.#acknowledge(vote, index)
    })
  }

  /** Saves the entries from 9 through `last` of the leader of term 2, which never commits them. */
  diverge(last: number): Promise<void> {
    return this.#call('save', async () => {
      const vote = { currentTerm: 2, votedFor: 'deposed leader' }
      const { data } = this.#node.applier.encode({ kind: 'put', key: Buffer.of(0), value: Buffer.of(0) })
      const entry = (index: number) => ({ index, term: 2, kind: 'command', data }) as const
      const entries = Array.from({ length: last - 8 }, (_, at) => entry(9 + at))
      await this.storage.save({ hardState: vote, entries })
      this.acknowledged = { ...this.acknowledged, vote, divergent: { index: last, term: 2 } }
    })
  }

  apply(index: number): Promise<void> {
    return this.#call('apply', async () => {
      const { applier } = this.#node
      await applier.apply({ index, term: this.#setup.leader.at(index).entry.term })
      assert(applier.applied.index >= index, `entry ${index} was not applied`)
      this.#checkState()
    })
  }

  /** Applies all that it has acknowledged, which the leader has committed. */
  async applyAcknowledged(): Promise<void> {
    if (this.acknowledged.index > 0) await this.apply(this.acknowledged.index)
  }

  compact({ keepPrevious = true, ...transfer }: Transfer & { keepPrevious?: boolean } = {}): Promise<void> {
    const { applier } = this.#node
    const { index } = applier.applied
    return this.#transfer('compact', index, transfer, async () => {
      this.#nextCapture = transfer
      const membership = { index, bytes: this.#setup.leader.at(index).members }
      await applier.compact({ membership, keepPrevious, signal: transfer.signal })
    })
  }

  /** Installs the leader's snapshot at `index`. The follower may not have saved its term yet. */
  install(index: number, transfer: Transfer = {}): Promise<void> {
    return this.#transfer('install', index, transfer, async () => {
      const { snapshot, data } = this.#setup.leader.at(index)
      const chunks = interrupt([data], transfer)
      this.#openSources += 1
      const source: AsyncIterator<Uint8Array> = {
        next: () => chunks.next(),
        return: async () => {
          this.#openSources -= 1
          return { done: true, value: undefined }
        },
      }
      const installed = await this.storage.installSnapshot(
        snapshot,
        { [Symbol.asyncIterator]: () => source },
        { signal: transfer.signal },
      )
      this.#acknowledge({ currentTerm: snapshot.term, votedFor: undefined }, index)
      if (installed === undefined) this.#setup.reached.add('an installation is not needed')
      else this.acknowledged = { ...this.acknowledged, installed: index }
    })
  }

  close(): Promise<void> {
    return this.#call('close', async () => {
      this.#isClosed = true
      try {
        await this.#running?.applier.close()
      } finally {
        this.#journal?.close()
      }
    })
  }

  /** Applies what it has acknowledged, fetches the rest of the leader's log, and compacts it. */
  async catchUp(by: 'entries' | 'snapshot'): Promise<void> {
    await this.applyAcknowledged()
    if (by === 'snapshot') await this.install(lastIndex - 2)
    await this.save(lastIndex)
    await this.apply(lastIndex)
    await this.compact()
    assert.equal(this.publishedIndexes().at(-1), lastIndex)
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

  #openStorage(create: boolean): RaftStorage {
    const options = { fileSystem: this.disk, create, segmentBytes: 32_768 }
    if (this.#setup.journal === 'shared') this.#journal = SharedJournal.open(directory, options)
    return this.#journal
      ? RaftStorage.openShared(this.#journal, 'group', { create })
      : RaftStorage.open(directory, options)
  }

  /** Counts the images of a machine as sources, and lets a scenario interrupt them. */
  #watch(machine: Subject['machine'], onRestore: () => void): StateMachine<Command, unknown> {
    return {
      codec: machine.codec,
      disk: machine.disk,
      applyBatch: (commands, through) => machine.applyBatch(commands, through),
      restore(data, at) {
        onRestore()
        return machine.restore(data, at)
      },
      snapshot: async (at) => {
        const image = await machine.snapshot(at)
        this.#openSources += 1
        const release = () => {
          this.#openSources -= 1
          return image.release?.()
        }
        return { data: interrupt(image.data, this.#nextCapture), release }
      },
    }
  }

  /** Records a failure, so a scenario need not await the call. */
  #call(call: Failure['call'], run: () => Promise<void>): Promise<void> {
    const result = run()
    const recorded = result
      .catch((error: unknown) => this.#failures.push({ call, error }))
      .finally(() => this.#calls.delete(recorded))
    this.#calls.add(recorded)
    return result
  }

  /** Like `#call`, but accepts the rejection that `transfer` or a close must cause. */
  #transfer(call: Failure['call'], index: number, transfer: Transfer, run: () => Promise<void>) {
    return this.#call(call, async () => {
      try {
        await run()
      } catch (error) {
        const state = this.#explain(error, transfer)
        if (state === undefined) throw error
        this.#setup.reached.add(state)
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

  #acknowledge(vote: Vote, index: number): void {
    const before = this.acknowledged
    const isNewer = vote.currentTerm > before.vote.currentTerm || vote.votedFor !== undefined
    this.acknowledged = {
      ...before,
      vote: isNewer && vote.currentTerm >= before.vote.currentTerm ? vote : before.vote,
      index: Math.max(before.index, index),
    }
  }

  #checkAcknowledged({ hardState, log }: RaftStorage): void {
    const { vote, index, divergent, installed } = this.acknowledged
    const { currentTerm = 0, votedFor } = hardState ?? {}
    assert(currentTerm >= vote.currentTerm, `term ${vote.currentTerm} is lost`)
    if (currentTerm === vote.currentTerm && vote.votedFor) assert.equal(votedFor, vote.votedFor)
    assert(log.purgeBoundary.index >= installed, `the installation of snapshot ${installed} is lost`)
    assert(log.lastIndex >= index, `entry ${index} is lost`)
    if (divergent && log.lastLogId.term <= divergent.term) assert.deepEqual(log.lastLogId, divergent)
    const end = log.lastLogId.term === divergent?.term ? index + 1 : log.lastIndex + 1
    assert.deepEqual(log.entries(log.firstIndex, end), this.#setup.leader.entries(log.firstIndex, end))
  }

  #checkState(): void {
    const { applier, read } = this.#node
    if (applier.applied.index === 0) return
    const { position, state } = this.#setup.leader.at(applier.applied.index)
    assert.deepEqual({ position: applier.applied, state: read() }, { position, state })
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

async function* interrupt(
  source: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  { midway, outcome }: Transfer,
): AsyncGenerator<Uint8Array> {
  let isFirst = true
  for await (const chunk of source) {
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
