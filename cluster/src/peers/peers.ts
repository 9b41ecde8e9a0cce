/**
 * The identity check and failure detector between members, on top of any transport.
 *
 * Every message starts with its kind and the sender's run id. A run is admitted once one of its reports
 * passes the identity check. Until then, all its other messages are dropped.
 */

import type { PeerContext } from '../context/member-context.ts'
import { hasQuorum, isVoter } from '../context/membership.ts'
import {
  decodeMessage,
  encodeMessage,
  encodeMessageHeader,
  type MessageKind,
  type ReceivedMessage,
} from '../context/message.ts'
import {
  decodePeerReport,
  encodePeerReport,
  type PeerRecord,
  type PeerReport,
  reportVersions,
} from '../context/peer-report.ts'
import { AddressBook } from './address-book.ts'
import { Bootstrap } from './bootstrap.ts'
import { Eligibility } from './eligibility.ts'
import { findRollback, PeerRecords } from './peer-records.ts'

const maxReportIntervalTicks = 5

/** An admitted run of a peer. */
interface Contact {
  report: PeerReport
  /** The last of this member's pings that the peer has returned, and the tick of its arrival. */
  pong: number
  pongAt: number
  /** The peer's wall clock minus this member's monotonic clock, at the last report. */
  clockOffsetMs: number
}

export class Peers {
  readonly addresses: AddressBook
  readonly bootstrap: Bootstrap
  readonly records: PeerRecords
  readonly #context: PeerContext
  readonly #eligibility: Eligibility
  readonly #contacts = new Map<number, Contact>()
  readonly #reachable = new Set<number>()
  readonly #rejections = new Map<number, { readonly reason: string; readonly at: number }>()
  /** The unadmitted peers that have received a reply in this tick. One reply per tick prevents a loop. */
  readonly #answered = new Set<number>()
  #ping = 0

  constructor(context: PeerContext) {
    this.#context = context
    this.records = new PeerRecords(context)
    this.addresses = new AddressBook(context)
    this.#eligibility = new Eligibility(context)
    this.bootstrap = new Bootstrap(context, {
      addresses: this.addresses,
      eligibility: this.#eligibility,
      onChanged: () => this.broadcastReport(),
    })
  }

  /** The reasons for which peers are currently rejected, by id. */
  get rejections(): Map<number, string> {
    const reasons = this.#eligibility.reasons
    for (const [id, { reason }] of this.#rejections) reasons.set(id, reason)
    return reasons
  }

  /** Whether the membership is durable on a quorum of its voters, so that no former member is needed. */
  get isMembershipSettled(): boolean {
    const { id, membership } = this.#context
    return hasQuorum(
      membership,
      (peer) => peer === id || (this.lastReport(peer)?.membershipIndex ?? 0) >= membership.index,
    )
  }

  /** The ids of the peers for which {@link isAvailable} holds, in ascending order. */
  get available(): number[] {
    return [...this.#reachable].filter((id) => this.isAvailable(id)).sort((a, b) => a - b)
  }

  /** Returns an estimate of an admitted peer's current Unix time. */
  wallTimeOf(id: number): number | undefined {
    const contact = this.#contacts.get(id)
    return contact && contact.clockOffsetMs + this.#context.runtime.now()
  }

  /** Returns the latest report of an admitted peer. */
  lastReport(id: number): PeerReport | undefined {
    return this.#contacts.get(id)?.report
  }

  /** Returns whether a peer has a two-way link with this member, and takes part in consensus. */
  isReachable(id: number): boolean {
    return this.#reachable.has(id)
  }

  /** Returns whether a peer is reachable, and neither stalled nor closing. */
  isAvailable(id: number): boolean {
    return this.isReachable(id) && this.lastReport(id)?.isAvailable === true
  }

  /** Pings all peers. Returns a predicate that tests whether a peer has since replied and is available. */
  probe(): (id: number) => boolean {
    const ping = this.#ping
    this.broadcastReport(true)
    return (id) => this.isAvailable(id) && (this.#contacts.get(id)?.pong ?? 0) > ping
  }

  /** Sends a message if the peer is admitted. The body is not copied, so it must never change. */
  send(to: number, kind: MessageKind, body: Uint8Array): void {
    this.multicast([to], kind, [body])
  }

  /** Sends like {@link send}, to several peers and with a body in chunks. */
  multicast(to: readonly number[], kind: MessageKind, body: readonly Uint8Array[]): void {
    const { transport, identity } = this.#context
    const admitted = to.filter((id) => this.#contacts.has(id))
    if (admitted.length > 0) transport.send(admitted, [encodeMessageHeader(kind, identity.runId), ...body])
  }

  frame(kind: MessageKind, body: Uint8Array): Uint8Array {
    return encodeMessage({ kind, runId: this.#context.identity.runId, body })
  }

  /** Returns the parts of a message if its sender is admitted. Throws like {@link Eligibility.checkReport}. */
  receive(from: number, bytes: Uint8Array): ReceivedMessage | undefined {
    const message = decodeMessage(bytes)
    if (message === undefined) return undefined
    const { kind, runId, body } = message
    if (kind === 'report') this.#onReport(from, decodePeerReport(body))
    if (this.lastReport(from)?.runIds[0] === runId) return message
    if (!this.#answered.has(from)) this.sendReport(from, true)
    this.#answered.add(from)
    return undefined
  }

  disconnected(id: number): void {
    this.addresses.disconnected(id)
    this.#markUnreachable(id)
  }

  tick(): void {
    const { ticks, electionTicks } = this.#context
    const expiredAt = ticks - 2 * electionTicks
    this.#answered.clear()
    for (const [id, { pongAt }] of this.#contacts) if (pongAt < expiredAt) this.#markUnreachable(id)
    for (const [id, { at }] of this.#rejections) if (at < expiredAt) this.#rejections.delete(id)
    if (ticks % Math.min(maxReportIntervalTicks, electionTicks >> 1) === 0) this.broadcastReport()
    this.records.tick()
    this.addresses.tick()
  }

  broadcastReport(wantsReply = false): void {
    const { id, membership } = this.#context
    for (const peer of new Set([...membership.members.keys(), ...this.#contacts.keys()]))
      if (peer !== id) this.sendReport(peer, wantsReply)
    this.#dismissRemoved()
  }

  sendReport(to: number, wantsReply: boolean): void {
    const { identity, membership, health, runtime, transport } = this.#context
    const { protocol, clock, clusterId, proposedId } = identity.current
    this.records.noteProgress()
    const report = encodePeerReport({
      protocol,
      clock,
      wallTime: runtime.wallTime(),
      clusterId,
      founders: clusterId === undefined ? this.bootstrap.founders : undefined,
      proposedId,
      membershipIndex: membership.index,
      addresses: Object.fromEntries(this.addresses.proven),
      ping: ++this.#ping,
      pong: this.lastReport(to)?.ping ?? 0,
      wantsReply,
      standing: this.#standingOf(to),
      record: this.records.get(to),
      // Spread last, because V8 is very slow to add properties to an object that begins with a spread.
      ...health(),
      ...reportVersions,
      ...identity.run,
    })
    transport.send([to], [this.frame('report', report)])
  }

  #standingOf(id: number): PeerReport['standing'] {
    const { index, members, learners, removed } = this.#context.membership
    if (index > 0 && members.has(id)) return learners.includes(id) ? 'learner' : 'voter'
    return removed.includes(id) && this.isMembershipSettled ? 'removed' : 'unknown'
  }

  /** Tells removed members to stop, once the remaining voters no longer need their votes. */
  #dismissRemoved(): void {
    for (const id of this.#contacts.keys()) {
      if (this.#standingOf(id) !== 'removed') continue
      this.sendReport(id, false)
      this.#forget(id)
    }
  }

  #forget(id: number): void {
    this.disconnected(id)
    this.#contacts.delete(id)
  }

  #markUnreachable(id: number): void {
    if (this.#reachable.delete(id)) this.#context.emit({ kind: 'connection', peer: id, isConnected: false })
  }

  #onReport(from: number, report: PeerReport | undefined): void {
    this.addresses.heard(from)
    const reason = this.#check(from, report)
    const { isSuspended } = this.#eligibility
    if (isSuspended) for (const id of this.#contacts.keys()) this.#forget(id)
    const { clusterId } = this.#context.identity.current
    if (reason !== undefined) this.#reject(from, reason)
    else if (
      !isSuspended &&
      clusterId !== undefined &&
      report?.clusterId === clusterId &&
      this.#standingOf(from) !== 'removed'
    )
      this.#admit(from, report)
  }

  #check(from: number, report: PeerReport | undefined): string | undefined {
    const { identity } = this.#context
    if (report === undefined)
      return 'it speaks no common protocol version. Upgrade Holdfast one release at a time'
    if (report.protocol !== identity.current.protocol)
      return `it runs ${report.protocol}, but this member runs ${identity.current.protocol}. Set the same \`protocol\` on every member, and delete the store that was created with the wrong one`
    if (report.clock !== identity.current.clock)
      return `it has the clock "${report.clock}", but this member has "${identity.current.clock}". Set the same \`clock\` on every member, and delete the store that was created with the wrong one`
    const reason = identity.current.clusterId === undefined ? this.bootstrap.receive(from, report) : undefined
    if (identity.current.clusterId === undefined) return reason
    this.records.noteProgress()
    const mismatch = checkPeer(this.#context, from, report, this.records.get(from))
    if (mismatch !== undefined || report.clusterId === undefined) return mismatch
    return this.#eligibility.checkReport(from, report)
  }

  #reject(peer: number, reason: string): void {
    // The peer is reachable, so this is an old report that was delayed.
    if (this.isReachable(peer)) return
    const callsStoreStale = this.#eligibility.callsStoreStale(peer)
    if (this.#rejections.get(peer)?.reason !== reason)
      this.#context.emit({ kind: 'peer-rejected', peer, reason, callsStoreStale })
    this.#rejections.set(peer, { reason, at: this.#context.ticks })
  }

  #admit(peer: number, report: PeerReport): void {
    const { identity, ticks, runtime } = this.#context
    const known = this.#contacts.get(peer)
    const contact =
      known?.report.starts === report.starts ? known : { report, pong: 0, pongAt: ticks, clockOffsetMs: 0 }
    if (report.ping < contact.report.ping) return
    contact.report = report
    contact.clockOffsetMs = report.wallTime - runtime.now()
    this.#contacts.set(peer, contact)
    this.#rejections.delete(peer)
    this.records.update(peer, report)
    this.addresses.admitted(peer, report.addresses)
    if (report.isRepairing) this.#markUnreachable(peer)
    else if (report.record?.runId === identity.runId && report.pong > contact.pong) {
      contact.pong = report.pong
      contact.pongAt = ticks
      if (!this.isReachable(peer)) this.#context.emit({ kind: 'connection', peer, isConnected: true })
      this.#reachable.add(peer)
    }
    if (report.wantsReply || contact !== known) this.sendReport(peer, contact !== known)
    this.#dismissRemoved()
  }
}

const replaceAdvice =
  'Mount its current volume, or remove it and add a member with a new id and an empty directory'

/**
 * Returns the reason for rejecting the sender, if any. This member must already have a cluster id.
 *
 * @param record This member's record of the sender.
 */
function checkPeer(
  { identity, membership }: PeerContext,
  from: number,
  report: PeerReport,
  record: PeerRecord | undefined,
): string | undefined {
  const { clusterId } = identity.current
  const peerClusterId = report.clusterId ?? report.proposedId
  if (peerClusterId === undefined) {
    // From a voter, this may be a delayed bootstrap report. The rollback check below decides that case.
    if (report.founders !== undefined && !isVoter(membership, from))
      return 'it is set up to found a new cluster. Delete its store, omit it from its `members` and set its `address`'
  } else if (peerClusterId !== clusterId) {
    return `it belongs to cluster ${peerClusterId}, but this is cluster ${clusterId}. Check its address and its store`
  }
  const evidence = findRollback(report, record)
  if (evidence === undefined) return undefined
  return findRollback(identity.run, report.record)
    ? `its store and this one have different histories: ${evidence}. One of the two runs on a copy, such as that of a recovery drill. Mount the current volume there`
    : `its store is stale: ${evidence}. ${replaceAdvice}`
}
