/**
 * Applies what is committed: to the user's state machine, and to what the log also says, which is who is a member, and which proposals were
 * applied already. All of it is part of each snapshot.
 */
import { HoldfastError, isThenable } from '../base/index.ts'
import { createCborCodec } from '../codec/index.ts'
import type { ConsensusEngine } from '../engines/index.ts'
import type { RaftEntry, RaftStorage } from '../raft/index.ts'
import { MachineFailedError, OutcomeUnknownError, ResultLostError } from './errors.ts'
import type { Machine } from './machine.ts'
import { type ClusterMembership, changeMembership, type MemberChange, membershipCodec } from './membership.ts'
import { decodeProposal, formatProposalId, type Proposal } from './proposal.ts'
import type { Proposals } from './proposals.ts'
import type { Sessions, Verdict } from './sessions.ts'
import { loadSnapshot, writeSnapshot } from './snapshots.ts'

/** What an entry costs beside its data, as far as the next snapshot is concerned. */
const entryOverheadBytes = 64

/** What a member begins with. */
export interface ApplierState {
  readonly applied: number
  readonly membership: ClusterMembership
  readonly sessions: Sessions
}

export interface ApplierOptions<C, R> {
  readonly storage: RaftStorage
  readonly machine: Machine<C, R>
  /** So many bytes of the log are applied between two snapshots, or as many as the last snapshot had, if that is more. */
  readonly snapshotAfterBytes: number
  readonly engine: Pick<ConsensusEngine, 'rejectMemberChange'>
  /** Those of this member are told what became of them. */
  readonly proposals: Pick<Proposals, 'settle'>
  readonly onMembership: (membership: ClusterMembership) => void
  readonly onFailed: (error: unknown) => void
}

export class Applier<C, R> {
  readonly #options: ApplierOptions<C, R>
  readonly #commands = createCborCodec<C>()
  readonly #changes = createCborCodec<MemberChange>()
  #sessions: Sessions
  #membership: ClusterMembership
  #applied: number
  #isBusy = false
  #bytesSinceSnapshot = 0
  #snapshotAfterBytes: number
  #snapshotting: Promise<void> | undefined

  constructor(options: ApplierOptions<C, R>, { applied, membership, sessions }: ApplierState) {
    this.#options = options
    this.#applied = applied
    this.#membership = membership
    this.#sessions = sessions
    this.#snapshotAfterBytes = options.snapshotAfterBytes
  }

  /** Everything through this index is applied. */
  get applied(): number {
    return this.#applied
  }

  get membership(): ClusterMembership {
    return this.#membership
  }

  /** Whether the state is between two entries' worth: nobody should look at it. */
  get isBusy(): boolean {
    return this.#isBusy
  }

  /** Resolves when no snapshot is being written. */
  get idle(): Promise<void> {
    return this.#snapshotting ?? Promise.resolve()
  }

  /** A leader's snapshot takes the place of the state. */
  async install(index: number): Promise<void> {
    const { storage, machine } = this.#options
    const info = storage.snapshots.list().find((snapshot) => snapshot.index === index)
    if (info?.membership === undefined) throw new Error(`The snapshot of index ${index} is gone`)
    this.#isBusy = true
    this.#sessions = await loadSnapshot(storage, info, machine)
    this.#isBusy = false
    this.#setMembership(membershipCodec.decode(info.membership))
    this.#applied = index
  }

  async apply(entries: readonly RaftEntry[]): Promise<void> {
    this.#isBusy = true
    for (const { index, kind, data } of entries) {
      if (kind !== 'noop') {
        const proposal = decodeProposal(data)
        const verdict = this.#sessions.check(proposal)
        if (verdict.kind === 'new') {
          const result = kind === 'config' ? this.#change(index, proposal) : this.#command(index, proposal)
          this.#sessions.recordResult(proposal, isThenable(result) ? await result : result)
        } else if (kind === 'config') this.#options.engine.rejectMemberChange(index)
        this.#settle(proposal, verdict.kind === 'new' ? this.#sessions.check(proposal) : verdict)
      }
      this.#bytesSinceSnapshot += data.length + entryOverheadBytes
    }
    this.#isBusy = false
    this.#applied = entries.at(-1)?.index ?? this.#applied
  }

  /** Takes a snapshot if enough was applied since the last one. */
  async snapshotIfDue(): Promise<void> {
    if (this.#bytesSinceSnapshot >= this.#snapshotAfterBytes) await this.takeSnapshot()
  }

  /**
   * One at a time. Resolves when entries may be applied again. The log is kept from the snapshot before this one on, for members that are not
   * far behind.
   */
  async takeSnapshot(): Promise<void> {
    if (this.#snapshotting !== undefined) return
    const { storage, machine, snapshotAfterBytes, onFailed } = this.#options
    this.#bytesSinceSnapshot = 0
    // One that a leader has just sent may be ahead of what is applied.
    const previous = storage.snapshots.list().find(({ index }) => index <= this.#applied)
    const at = { index: this.#applied, term: storage.log.term(this.#applied) }
    const state = machine.save()
    const writer = storage.createSnapshot({ ...at, membership: membershipCodec.encode(this.#membership) })
    const writing = writeSnapshot(writer, this.#sessions.toRecord(), state).then(async ({ bytes }) => {
      this.#snapshotAfterBytes = Math.max(snapshotAfterBytes, bytes)
      if (previous !== undefined && previous.index > storage.log.purgeBoundary.index)
        storage.log.purge(previous)
      await storage.snapshots.retain(2)
    })
    this.#snapshotting = writing.catch((error) => {
      // The storage has told its observer, and the next snapshot may do better.
      if (!(error instanceof HoldfastError)) onFailed(new MachineFailedError(at.index, error))
    })
    const finished = this.#snapshotting.then(() => {
      this.#snapshotting = undefined
    })
    if (!Array.isArray(state)) await finished
  }

  #command(index: number, { command }: Proposal): unknown {
    const failed = (error: unknown): never => {
      throw new MachineFailedError(index, error)
    }
    try {
      const result = this.#options.machine.apply(this.#commands.decode(command))
      return isThenable(result) ? Promise.resolve(result).catch(failed) : result
    } catch (error) {
      return failed(error)
    }
  }

  /** Returns whether it was made. One from before the cluster began, with a backup, is not. */
  #change(index: number, { command }: Proposal): boolean {
    const isOld = index <= this.#membership.index
    const next = isOld ? undefined : changeMembership(this.#membership, this.#changes.decode(command), index)
    if (next === undefined) this.#options.engine.rejectMemberChange(index)
    else this.#setMembership(next)
    return next !== undefined
  }

  #setMembership(membership: ClusterMembership): void {
    this.#membership = membership
    this.#options.onMembership(membership)
  }

  #settle(proposal: Proposal, verdict: Verdict): void {
    this.#options.proposals.settle(proposal, ({ resolve, reject }) => {
      const id = formatProposalId(proposal)
      if (verdict.kind !== 'applied')
        reject(new OutcomeUnknownError(id, 'it was first proposed too long ago'))
      else if (verdict.result === undefined) reject(new ResultLostError(id))
      else resolve(verdict.result.value)
    })
  }
}
