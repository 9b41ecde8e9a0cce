/** The requests and events of one run of a member. `StepLoop` runs its engine. */
import {
  checkOptions,
  InvalidArgumentError,
  MemberRemovedError,
  type MemberStats,
  notify,
  reportFailure,
  toStopError,
} from '../base/index.ts'
import {
  type LeaderTask,
  LeaderTasks,
  NotCommittedError,
  type ProposeOptions,
  type Replica,
  type ReplicaRuntime,
  type RunHooks,
} from '../replica/index.ts'
import type { PaxosMemberEvent, PaxosMemberOptions, PaxosMemberStatus } from './member.ts'
import {
  checkRosterChange,
  type Roster,
  type RosterChange,
  rosterChangeCodec,
  rosterCodec,
} from './roster.ts'
import { StepLoop, type StepLoopDeps } from './step-loop.ts'

export interface RunnerDeps<C, R>
  extends Omit<StepLoopDeps, 'roster' | 'onStep' | 'onFailed'>,
    Pick<RunHooks, 'onStopped'>,
    Pick<PaxosMemberOptions<C, R>, 'address' | 'listen' | 'observer'> {
  readonly cluster: string
  readonly replica: Replica<C, R>
  readonly founders: Roster
  readonly runtime: ReplicaRuntime
  readonly timeoutMs: number
}

export class PaxosRunner<C, R> {
  /** Resolves once the store, the machine and the transport are closed. Never rejects. */
  readonly released: Promise<void>
  readonly #tasks: LeaderTasks
  readonly #deps: RunnerDeps<C, R>
  readonly #loop: StepLoop
  #roster: Roster
  #leader: number | undefined
  #term = 0
  #leaderChanges = 0
  /** The end of the log when the leader became known. */
  #readyIndex = 0
  #trimBlockedBy: readonly number[] = []
  #markReleased!: () => void
  #stopError: Error | undefined
  #closing: Promise<void> | undefined

  constructor(deps: RunnerDeps<C, R>) {
    const { membership } = deps.replica
    this.#deps = deps
    this.released = new Promise((resolve) => {
      this.#markReleased = resolve
    })
    this.#tasks = new LeaderTasks({
      now: () => deps.runtime.now(),
      timeoutMs: deps.timeoutMs,
      onError: (error, retryMs) => {
        if (!this.#stopError) this.#emit({ kind: 'task-failed', error, retryMs })
      },
    })
    this.#roster = membership ? rosterCodec.decode(membership.bytes) : deps.founders
    this.#loop = new StepLoop({
      ...deps,
      roster: () => this.#roster,
      onStep: () => this.#publish(),
      onEvent: (event) => this.#emit(event),
      onFailed: (error) => this.#fail(error),
    })
  }

  get status(): PaxosMemberStatus {
    const { id, replica } = this.#deps
    return {
      id,
      state: this.#state,
      failure: undefined,
      role: this.#leader === id ? 'leader' : 'follower',
      leader: this.#leader,
      term: this.#term,
      configurationId: this.#loop.configurationId,
      applied: replica.applied.index,
      members: new Map(this.#roster.members),
      trimBlockedBy: this.#trimBlockedBy,
    }
  }

  async start(): Promise<void> {
    const { id, cluster, listen, replica, transport, observer, storage, founders } = this.#deps
    replica.listen({
      onProposals: () => this.#loop.wake(),
      onApplied: () => this.#updateLeaderTasks(),
      onFailed: (error) => this.#fail(error),
      onMembership: ({ bytes, index }) => {
        this.#roster = rosterCodec.decode(bytes)
        transport.setMembers(this.#roster.members, index)
        if (this.#state === 'removed') replica.rejectProposals(new MemberRemovedError(id))
        this.#emit({ kind: 'membership', members: Object.fromEntries(this.#roster.members) })
      },
    })
    const address = this.#roster.members.get(id) ?? founders.members.get(id) ?? this.#deps.address
    await transport.start({ cluster, id, address, listen }, this.#loop)
    transport.setMembers(this.#roster.members, replica.membership?.index ?? 0)
    notify(() => observer?.onOpen?.({ log: storage.log.name, store: 'member', stats: () => this.#stats }))
  }

  tick(): void {
    this.#tasks.tick()
    if (this.#stopError) return
    this.#deps.replica.tick()
    this.#loop.tick()
  }

  whileLeading(work: LeaderTask): () => void {
    return this.#tasks.add(work)
  }

  async propose(command: C, options?: ProposeOptions): Promise<R> {
    this.#assertServing()
    return await this.#deps.replica.propose(command, options)
  }

  async read<T>(read: () => T, options: Pick<ProposeOptions, 'signal'> = {}): Promise<T> {
    checkOptions(options, ['signal'])
    this.#assertServing()
    try {
      await this.#deps.replica.barrier(options.signal)
      return await this.#deps.replica.read(0, read)
    } catch (error) {
      this.#assertServing()
      throw error
    }
  }

  async snapshot(): Promise<void> {
    this.#assertServing()
    await this.#deps.replica.takeSnapshot()
  }

  async change(change: RosterChange): Promise<void> {
    const { add, remove } = change
    const isDone = (): boolean =>
      (add === undefined || this.#roster.members.get(add.id) === add.address) &&
      (remove === undefined || this.#roster.removed.includes(remove))
    // Validate inside a linearizable read, because this member's roster may be stale.
    const next = await this.read(() => checkRosterChange(this.#roster, change))
    if (isDone()) return
    if (typeof next === 'string') throw new InvalidArgumentError('id', `Cannot change the members: ${next}`)
    // The result is lost if this member learns of the change from a snapshot, so consult the roster instead.
    await this.#deps.replica.proposeMembership(rosterChangeCodec.encode(change)).catch(async (error) => {
      if (!isDone()) throw error
    })
    if (!isDone()) throw new NotCommittedError('it conflicts with a concurrent membership change')
  }

  close(): Promise<void> {
    this.#closing ??= Promise.resolve().then(() => this.#close())
    this.#updateLeaderTasks()
    // Keep leading while a task finishes its step, so that no other member starts its own.
    if (this.#tasks.isIdle) this.#stop(undefined)
    return this.#closing
  }

  get #state(): PaxosMemberStatus['state'] {
    if (this.#stopError) return 'stopped'
    if (this.#roster.removed.includes(this.#deps.id)) return 'removed'
    if (this.#leader === undefined) return 'no-leader'
    return this.#deps.replica.applied.index < this.#readyIndex ? 'catching-up' : 'ready'
  }

  get #stats(): MemberStats {
    const { isStalled } = this.#loop.stats
    return {
      ...this.status,
      ...this.#loop.stats,
      isReady: this.#state === 'ready' && !isStalled,
      leaderChanges: this.#leaderChanges,
      stepDowns: 0,
      voters: this.#roster.members.size,
      hasQuorum: !this.#stopError && !isStalled && this.#loop.configuration?.reachesQuorum === true,
      learners: 0,
    }
  }

  #publish(): void {
    const { leader, term = this.#term, trimBlockedBy = [] } = this.#loop.configuration ?? {}
    const hasChanged = leader !== this.#leader || (leader !== undefined && term !== this.#term)
    this.#leader = leader
    this.#term = term
    if (hasChanged && leader !== undefined) {
      this.#leaderChanges += 1
      this.#readyIndex = this.#deps.storage.log.nextIndex
    }
    this.#updateLeaderTasks()
    if (hasChanged) this.#emit({ kind: 'leader', leader, term })
    if (trimBlockedBy.join() === this.#trimBlockedBy.join()) return
    this.#trimBlockedBy = trimBlockedBy
    this.#emit({ kind: 'trim-blocked', ids: trimBlockedBy })
  }

  #updateLeaderTasks(): void {
    const isLeading = this.#leader === this.#deps.id && this.#state === 'ready' && !this.#closing
    this.#tasks.setTerm(isLeading ? this.#term : undefined)
  }

  #emit(event: PaxosMemberEvent): void {
    if (event.kind === 'task-failed') this.#reportFailure('task', event.error)
    // Leave the step first, because a listener may call back into the member.
    queueMicrotask(() => notify(() => this.#deps.onEvent(event)))
  }

  #reportFailure(operation: 'task' | 'consensus', error: unknown): void {
    const { observer, storage } = this.#deps
    reportFailure(observer, { log: storage.log.name, store: 'member', operation, error })
  }

  #fail(error: unknown): void {
    if (this.#stopError) return
    this.#reportFailure('consensus', error)
    this.#stop(error)
    this.close().catch(() => undefined)
  }

  #stop(cause: unknown): void {
    if (this.#stopError) return
    const { id, storage, observer, onStopped } = this.#deps
    this.#stopError = toStopError(id, cause)
    void this.#loop.stop()
    this.#publish()
    notify(() =>
      observer?.onClose?.({ log: storage.log.name, store: 'member', hasFailed: cause !== undefined }),
    )
    onStopped(cause)
  }

  async #close(): Promise<void> {
    const { replica, transport, storage } = this.#deps
    if (!this.#stopError) await this.#tasks.idle()
    this.#stop(undefined)
    const outcomes = await Promise.allSettled([this.#loop.stop(), replica.close(), transport.close()])
    try {
      storage.close()
    } finally {
      void this.#tasks.idle().then(this.#markReleased)
    }
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  #assertServing(): void {
    if (this.#stopError) throw this.#stopError
    if (this.#state === 'removed') throw new MemberRemovedError(this.#deps.id)
  }
}
