/**
 * Decides at which address the transport dials each peer.
 *
 * Candidate addresses (hints) come from the membership, the `members` option, the greetings of peers that
 * dial this member, and the reports of admitted peers. An address is proven once the process there passes the
 * identity check, and it then stays in use for as long as it works. While a peer has no proven address, its
 * hints are dialed in rotation, each for a limited time (a turn). A process that merely claims an id can
 * therefore neither displace the real member nor keep it out.
 */

import type { PeerAddress } from 'holdfast/internal/simulation'
import type { PeerContext } from '../context/member-context.ts'

const maxGuests = 16
const maxHints = 4
/** Long enough for both sides to redial and to exchange reports. */
const minTurnTicks = 20

/** The ways to reach one peer. */
interface Route {
  /** The address that is being dialed. */
  address: string
  /** The address in the membership, or `undefined` for a guest, which is a peer that is not listed there. */
  listed: string | undefined
  /**
   * The addresses learned in this run. The value is true if a greeting has already announced the address in
   * the current outage, in which case further greetings do not get it dialed out of turn.
   */
  readonly hints: Map<string, boolean>
  /** Whether the process at `address` has passed the identity check, and still reports. */
  isProven: boolean
  /** The ticks at which the turn of `address` began or was renewed, and of the last sign of any process. */
  turnAt: number
  heardAt: number
}

export class AddressBook {
  readonly #context: PeerContext
  readonly #routes = new Map<number, Route>()

  constructor(context: PeerContext) {
    this.#context = context
  }

  /** The proven addresses by id. */
  get proven(): Map<number, string> {
    return new Map(
      [...this.#routes].filter(([, { isProven }]) => isProven).map(([id, { address }]) => [id, address]),
    )
  }

  /** The members, including this one, that are known to be at another address than the listed one. */
  get moved(): Map<number, string> {
    const { id, address, membership } = this.#context
    const known = address === undefined ? this.proven : this.proven.set(id, address)
    return new Map([...known].filter(([peer, at]) => (membership.members.get(peer) ?? at) !== at))
  }

  /** Returns whether the peer is being dialed at the address in the `members` option. */
  isAsConfigured(id: number): boolean {
    const configured = this.#context.configuredMembers.get(id)
    return configured !== undefined && this.#routes.get(id)?.address === configured
  }

  /** Tells the transport whom to dial. Call it once the transport has started, and after each new membership. */
  update(): void {
    const listed = this.#listedPeers()
    for (const [id, address] of listed) {
      const route = this.#routes.get(id) ?? this.#add(id, address)
      if (route.listed !== address && !route.isProven) this.#beginTurn(route, address)
    }
    for (const [id, route] of this.#routes) route.listed = listed.get(id)
    this.#publish()
  }

  /** Notes that a process which claims to be member `id` at `address` has dialed this member. */
  greeted(id: number, address: string): void {
    const guests = [...this.#routes.values()].filter(({ listed }) => listed === undefined)
    if (!this.#routes.has(id) && guests.length >= maxGuests) return
    const route = this.#routes.get(id) ?? this.#add(id, address)
    route.heardAt = this.#context.ticks
    if (route.hints.get(address) || (route.isProven && route.address === address)) return
    // A greeting gets its address dialed out of turn only once per outage. Otherwise a process that keeps
    // dialing this member would cut short the turn of every other address.
    addHint(route, address, true)
    if (route.isProven) return
    this.#beginTurn(route, address)
    this.#publish()
  }

  /** Notes a report from the process that is being dialed, whatever its identity. */
  heard(id: number): void {
    const route = this.#routes.get(id)
    if (route) route.heardAt = this.#context.ticks
  }

  /** Notes that the process has passed the identity check, and where it reaches the other members. */
  admitted(id: number, addresses: Readonly<Record<number, string>>): void {
    for (const [peer, route] of this.#routes) {
      const address = addresses[peer]
      if (address !== undefined && !route.hints.has(address)) addHint(route, address, false)
    }
    const route = this.#routes.get(id)
    if (route === undefined) return
    if (!route.isProven) for (const address of route.hints.keys()) route.hints.set(address, false)
    route.isProven = true
    route.turnAt = this.#context.ticks
  }

  disconnected(id: number): void {
    const route = this.#routes.get(id)
    if (route) route.isProven = false
  }

  tick(): void {
    const { ticks, electionTicks, configuredMembers } = this.#context
    const expiredAt = ticks - Math.max(minTurnTicks, 2 * electionTicks)
    const expired = [...this.#routes].filter(([, { turnAt }]) => turnAt < expiredAt)
    for (const [id, route] of expired) {
      const candidates = [
        ...new Set([route.listed, configuredMembers.get(id), ...route.hints.keys()]),
      ].filter((address) => address !== undefined)
      const next = candidates[(candidates.indexOf(route.address) + 1) % candidates.length]
      this.#beginTurn(route, next ?? route.address)
      if (route.listed === undefined && route.heardAt < expiredAt) this.#routes.delete(id)
    }
    if (expired.length > 0) this.#publish()
  }

  /**
   * Returns the addresses of the other members. A sole founder is included even after its removal, for as
   * long as the `members` option names it. If that founder restarts on an empty store or an early copy of its
   * store, only a connection from a peer keeps it from founding a second cluster.
   */
  #listedPeers(): Map<number, string> {
    const { id, membership, configuredMembers } = this.#context
    const listed = new Map(membership.members)
    const [founder] = configuredMembers.size === 1 ? configuredMembers : []
    if (founder && membership.removed.includes(founder[0]) && ![...listed.values()].includes(founder[1]))
      listed.set(...founder)
    listed.delete(id)
    return listed
  }

  #add(id: number, address: string): Route {
    const { ticks } = this.#context
    const route = {
      address,
      listed: undefined,
      hints: new Map(),
      isProven: false,
      turnAt: ticks,
      heardAt: ticks,
    }
    this.#routes.set(id, route)
    return route
  }

  #beginTurn(route: Route, address: string): void {
    route.address = address
    route.isProven = false
    route.turnAt = this.#context.ticks
  }

  #publish(): void {
    const { transport, membership } = this.#context
    const peers = new Map<number, PeerAddress>()
    for (const [id, { address }] of this.#routes)
      peers.set(id, { address, isMember: membership.members.has(id) })
    transport.setPeers(peers)
  }
}

function addHint({ hints }: Route, address: string, hasJumped: boolean): void {
  hints.set(address, hasJumped)
  const [oldest] = hints.keys()
  if (oldest !== undefined && hints.size > maxHints) hints.delete(oldest)
}
