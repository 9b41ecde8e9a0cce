/** Carries out membership changes safely, and promotes learners that have caught up. */
import { InvalidArgumentError } from 'holdfast'
import { QuorumLossError } from '../context/errors.ts'
import type { MemberContext } from '../context/member-context.ts'
import { checkMemberAddress, checkMemberCount, checkMemberId } from '../context/member-tuning.ts'
import {
  type ClusterMembership,
  changeMembership,
  findChangeError,
  hasQuorum,
  hasSoleVoter,
  isInEffect,
  type MemberChange,
  memberChangeCodec,
  votersOf,
} from '../context/membership.ts'
import type { CallOptions, LimitedCall } from '../context/waits.ts'
import type { Peers } from '../peers/peers.ts'
import { ResultLostError } from '../replica/index.ts'
import type { CatchUp } from './catch-up.ts'
import type { Handover } from './handover.ts'
import type { Reads } from './reads.ts'

export interface ReconfigurationDeps {
  readonly peers: Peers
  readonly catchUp: CatchUp
  readonly handover: Handover
  readonly reads: Reads
}

export class Reconfiguration {
  readonly #context: MemberContext
  readonly #deps: ReconfigurationDeps
  #isPromoting = false

  constructor(context: MemberContext, deps: ReconfigurationDeps) {
    this.#context = context
    this.#deps = deps
  }

  /** Resolves once the change is durable on a quorum of the new voters, and an added member votes. */
  async change(change: MemberChange, options: CallOptions): Promise<void> {
    const { waits, transport } = this.#context
    checkMemberId(change.id)
    if ('address' in change) checkMemberAddress(change.address, transport)
    await waits.limit('a quorum. Check that the members are running and connected', options, async (call) => {
      while (!(await this.#attempt(change, call)));
      if (change.kind === 'add') await this.#awaitPromotion(change, call)
      call.waitingFor = 'a quorum to store the change. Keep all members running and repeat the call'
      await waits.until(() => this.#deps.peers.isMembershipSettled, call)
    })
  }

  tick(): void {
    const { view, membership, isClosing } = this.#context
    const { peers, catchUp } = this.#deps
    if (view.role !== 'leader' || isClosing || this.#isPromoting) return
    const id = membership.learners.find(
      (learner) => peers.isAvailable(learner) && catchUp.isCaughtUp(learner),
    )
    if (id === undefined) return
    this.#isPromoting = true
    // If it fails, a later tick finds the same learner again.
    void Promise.allSettled([this.change({ kind: 'promote', id }, {})]).then(() => {
      this.#isPromoting = false
    })
  }

  /** Returns `false` if the membership has changed concurrently, so that the checks must be repeated. */
  async #attempt(change: MemberChange, call: LimitedCall): Promise<boolean> {
    const context = this.#context
    const { signal } = call
    // Use a linearizable read, because this member's view of the membership may be stale.
    await this.#deps.reads.confirmLeader(signal)
    const base = context.membership
    if (isInEffect(base, change)) return true
    assertAllowed(base, change)
    const next = changeMembership(base, change, 0)
    checkMemberCount(context.protocol, next.members.size)
    await this.#assertQuorumRemains(next, change, signal)
    if (context.view.leader === change.id && !hasSoleVoter(base))
      await this.#deps.handover.transfer(undefined, call)
    call.waitingFor = 'the change to commit. Repeat the call to learn its outcome'
    try {
      return await context.replica.proposeMembership(
        memberChangeCodec.encode({ ...change, baseIndex: base.index }),
        signal,
      )
    } catch (error) {
      if (error instanceof ResultLostError) return false
      throw error
    }
  }

  async #assertQuorumRemains(
    next: ClusterMembership,
    change: MemberChange,
    signal: AbortSignal,
  ): Promise<void> {
    const context = this.#context
    const hasAnswered = this.#deps.peers.probe()
    // For an address update, count the member toward the quorum only if it has already been found at the new
    // address. That address may be wrong, and the other voters must then be able to correct it alone.
    const isMoving =
      change.kind === 'update' && this.#deps.peers.addresses.moved.get(change.id) !== change.address
    const unproven = isMoving && !hasSoleVoter(next) ? change.id : undefined
    const counts = (id: number): boolean =>
      id !== unproven && (id === context.id ? !context.isStalled : hasAnswered(id))
    const timeoutMs = 2 * context.electionTimeoutMs
    if (await context.waits.until(() => hasQuorum(next, counts), { signal, timeoutMs })) return
    const voters = votersOf(next)
    throw new QuorumLossError(
      `${change.kind} member ${change.id}`,
      voters,
      voters.filter((id) => !counts(id)),
    )
  }

  async #awaitPromotion(change: MemberChange, call: LimitedCall): Promise<void> {
    const context = this.#context
    call.waitingFor =
      `member ${change.id} to catch up. It remains a learner and is promoted automatically. ` +
      'Check that it is running at its address, or else update or remove it'
    await context.waits.until(() => !context.membership.learners.includes(change.id), call)
    if (!context.membership.members.has(change.id)) assertAllowed(context.membership, change)
  }
}

function assertAllowed(membership: ClusterMembership, change: MemberChange): void {
  const reason = findChangeError(membership, change)
  if (reason) throw new InvalidArgumentError('id', `Cannot ${change.kind} member ${change.id}: ${reason}`)
}
