/**
 * The follower in `follower.model.slow.ts`. It makes the calls that an engine would, records what it has
 * acknowledged, and compares itself with the leader after each start and each `apply`.
 */
import assert from 'node:assert/strict'
import type { Command } from '../../../src/api/kv.ts'
import { type LogId, RaftStorage, type Vote } from '../../../src/api/raft.ts'
import { Applier, type StateMachine } from '../../../src/api/state-machine.ts'
import { BaseFollower, interrupt, type Transfer } from './base-follower.ts'
import { createSubject, type Leader, lastIndex, type Subject } from './leader.ts'

/** The rare states that only a Raft follower reaches. */
export type RareRaftState = 'a start completes an installation'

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

interface Running extends Subject {
  readonly storage: RaftStorage
  readonly applier: Applier<Command, unknown>
}

export class Follower extends BaseFollower<Leader, Acknowledged, RareRaftState> {
  #running: Running | undefined
  #nextCapture: Transfer = {}

  get storage(): RaftStorage {
    return this.#node.storage
  }

  get boundary(): number {
    return this.storage.log.purgeBoundary.index
  }

  get #node(): Running {
    return this.#running ?? assert.fail('the follower has never been opened')
  }

  protected async start(create: boolean): Promise<void> {
    const { leader, reached, machine: kind } = this.setup
    const storage = this.openStorage<RaftStorage>(RaftStorage, create)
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
  }

  protected async stop(): Promise<void> {
    await this.#running?.applier.close()
  }

  /** Votes for the leader, and saves its entries through `index`. */
  save(index: number): Promise<void> {
    return this.call('save', async () => {
      const { leader } = this.setup
      const currentTerm = Math.max(this.storage.hardState?.currentTerm ?? 0, leader.at(index).entry.term)
      const vote = { currentTerm, votedFor: 'leader' }
      const commit = Math.min(index, this.acknowledged.index)
      await this.storage.save({ hardState: { ...vote, commit }, entries: leader.entries(1, index + 1) })
      this.#acknowledge(vote, index)
    })
  }

  /** Saves the entries from 9 through `last` of the leader of term 2, which never commits them. */
  diverge(last: number): Promise<void> {
    return this.call('save', async () => {
      const vote = { currentTerm: 2, votedFor: 'deposed leader' }
      const { data } = this.#node.applier.encode({ kind: 'put', key: Buffer.of(0), value: Buffer.of(0) })
      const entry = (index: number) => ({ index, term: 2, kind: 'command', data }) as const
      const entries = Array.from({ length: last - 8 }, (_, at) => entry(9 + at))
      await this.storage.save({ hardState: vote, entries })
      this.acknowledged = { ...this.acknowledged, vote, divergent: { index: last, term: 2 } }
    })
  }

  apply(index: number): Promise<void> {
    return this.call('apply', async () => {
      const { applier } = this.#node
      await applier.apply({ index, term: this.setup.leader.at(index).entry.term })
      assert(applier.applied.index >= index, `entry ${index} was not applied`)
      this.#checkState()
    })
  }

  async applyAcknowledged(): Promise<void> {
    if (this.acknowledged.index > 0) await this.apply(this.acknowledged.index)
  }

  compact({ keepPrevious = true, ...transfer }: Transfer & { keepPrevious?: boolean } = {}): Promise<void> {
    const { applier } = this.#node
    const { index } = applier.applied
    return this.transfer('compact', index, transfer, async () => {
      this.#nextCapture = transfer
      const membership = { index, bytes: this.setup.leader.at(index).members }
      await applier.compact({ membership, keepPrevious, signal: transfer.signal })
    })
  }

  /** Installs the leader's snapshot at `index`. The follower may not have saved its term yet. */
  install(index: number, transfer: Transfer = {}): Promise<void> {
    return this.transfer('install', index, transfer, async () => {
      const { snapshot, data } = this.setup.leader.at(index)
      const source = this.source([data], transfer)
      const installed = await this.storage.installSnapshot(snapshot, source, { signal: transfer.signal })
      this.#acknowledge({ currentTerm: snapshot.term, votedFor: undefined }, index)
      if (installed === undefined) this.setup.reached.add('an installation is not needed')
      else this.acknowledged = { ...this.acknowledged, installed: index }
    })
  }

  async catchUp(by: 'entries' | 'snapshot'): Promise<void> {
    await this.applyAcknowledged()
    if (by === 'snapshot') await this.install(lastIndex - 2)
    await this.save(lastIndex)
    await this.apply(lastIndex)
    await this.compact()
    assert.equal(this.publishedIndexes().at(-1), lastIndex)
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
        const closeSource = this.countSource()
        const release = () => {
          closeSource()
          return image.release?.()
        }
        return { data: interrupt(image.data, this.#nextCapture), isPinned: true, release }
      },
    }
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
    assert.deepEqual(log.entries(log.firstIndex, end), this.setup.leader.entries(log.firstIndex, end))
  }

  #checkState(): void {
    const { applier, read } = this.#node
    if (applier.applied.index === 0) return
    const { position, state } = this.setup.leader.at(applier.applied.index)
    assert.deepEqual({ position: applier.applied, state: read() }, { position, state })
  }
}
