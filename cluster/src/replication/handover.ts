/**
 * Transfers leadership on request, before closing, and during a stall.
 *
 * @see Ongaro 2014, section 3.10
 */

import { InvalidArgumentError } from 'holdfast'
import { encodeFields, FieldReader } from '../base/index.ts'
import type { MemberContext } from '../context/member-context.ts'
import { tickMs } from '../context/member-tuning.ts'
import { hasQuorum, hasSoleVoter, isVoter, votersOf } from '../context/membership.ts'
import type { LimitedCall } from '../context/waits.ts'
import type { Peers } from '../peers/peers.ts'
import type { LeaderTasks } from '../replica/index.ts'
import type { CatchUp } from './catch-up.ts'

/** A request consists of two numbers: the leader's term, and the successor or 0 for any. */
const requestBytes = 16

export class Handover {
  readonly #context: MemberContext
  readonly #peers: Peers
  readonly #catchUp: CatchUp
  readonly #tasks: LeaderTasks
  /** The term of the last requested transfer, and the tick at which the leader tasks resume if it fails. */
  #plan: { readonly term: number; readonly endsAt: number } | undefined
  #attempt: { readonly to: number; readonly term: number; readonly endsAt: number } | undefined
  #stalledTicks = 0

  constructor(context: MemberContext, peers: Peers, catchUp: CatchUp, tasks: LeaderTasks) {
    this.#context = context
    this.#peers = peers
    this.#catchUp = catchUp
    this.#tasks = tasks
  }

  /** Whether a requested transfer is under way, during which no leader task may start. */
  get isPlanned(): boolean {
    const { view, ticks } = this.#context
    return this.#plan?.term === view.term && ticks < this.#plan.endsAt
  }

  /** Whether the other voters can form a quorum. Otherwise, stepping down gains nothing. */
  get isDispensable(): boolean {
    return hasQuorum(this.#context.membership, (id) => this.#peers.isAvailable(id))
  }

  tick(): void {
    const { isClosing, isStalled, electionTicks } = this.#context
    this.#stalledTicks = isStalled ? this.#stalledTicks + 1 : 0
    if (isClosing) this.stepDown('closing')
    // Wait for the followers' reports, because the same entry may be stalling them as well.
    else if (this.#stalledTicks > electionTicks / 2) this.stepDown('stalled')
  }

  stepDown(reason: 'closing' | 'stalled'): void {
    if (this.isDispensable) this.#start(undefined, reason)
  }

  /** Resolves once member `to` leads, or by default any member except the current leader. */
  async transfer(to: number | undefined, call: LimitedCall): Promise<void> {
    const context = this.#context
    const { membership, view, waits } = context
    if (to === undefined ? hasSoleVoter(membership) : !isVoter(membership, to)) {
      const detail = to === undefined ? 'there is no other voter' : `member ${to} is not a voter`
      throw new InvalidArgumentError('to', `Cannot transfer leadership: ${detail}`)
    }
    const isDone = (): boolean =>
      to === undefined ? ![undefined, view.leader].includes(context.view.leader) : context.view.leader === to
    call.waitingFor = 'a leadership transfer. Check that the successor is running and has caught up'
    while (!isDone()) {
      context.input(() => this.#request(to))
      await waits.until(isDone, { signal: call.signal, timeoutMs: tickMs })
    }
  }

  /** Handles the request of a follower. */
  requested(body: Uint8Array): void {
    const fields = new FieldReader(body)
    if (body.length >= requestBytes && fields.number() === this.#context.view.term)
      this.#start(fields.number() || undefined, 'requested')
  }

  #request(to: number | undefined): void {
    const { leader, term, role } = this.#context.view
    if (role === 'leader') this.#start(to, 'requested')
    else if (leader !== undefined) this.#peers.send(leader, 'transfer', encodeFields([term, to ?? 0]))
  }

  #start(wanted: number | undefined, reason: 'requested' | 'closing' | 'stalled'): void {
    const { view, membership, driver, ticks, electionTicks, emit } = this.#context
    const previous = this.#attempt?.term === view.term ? this.#attempt : undefined
    if (
      view.role !== 'leader' ||
      (previous && ticks < previous.endsAt && this.#peers.isAvailable(previous.to))
    )
      return
    const progress = driver.progress()
    const rank = (id: number): number => (id === previous?.to ? -1 : (progress.get(id) ?? 0))
    // The Raft engine accepts no proposals during a transfer, so never wait for a member that is far behind.
    const [to] = votersOf(membership)
      .filter((id) => id === (wanted ?? id) && this.#peers.isAvailable(id) && this.#isClose(id, progress))
      .sort((a, b) => rank(b) - rank(a))
    if (to === undefined) return
    // Wait one more tick after the engine aborts the transfer, so that pending proposals are accepted.
    const endsAt = ticks + electionTicks + 1
    if (reason === 'requested') {
      this.#plan = { term: view.term, endsAt }
      this.#tasks.setTerm(undefined)
      // Let the tasks finish before the successor starts its own. The request is repeated on every tick.
      if (!this.#tasks.isIdle) return
    }
    this.#attempt = { to, term: view.term, endsAt }
    emit({ kind: 'step-down', to, reason })
    driver.transferLeader(to)
  }

  #isClose(id: number, progress: ReadonlyMap<number, number>): boolean {
    const { membership, replica } = this.#context
    // Both engines ignore the order to campaign while a membership change is unapplied.
    if ((this.#peers.lastReport(id)?.membershipIndex ?? 0) < membership.index) return false
    return this.#catchUp.isCaughtUp(id) || (progress.get(id) ?? 0) >= replica.applied.index
  }
}
