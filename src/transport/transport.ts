/** Interface for message and snapshot delivery between cluster members. */
import type { IncomingSnapshot } from '../snapshots/index.ts'

/**
 * Best-effort delivery. The engine tolerates lost, duplicated, delayed and reordered messages.
 *
 * A transport does not decide who is a member. It also exchanges messages with an unlisted peer that makes
 * contact, because that peer may have joined recently, or may need to be told that it was removed.
 */
export interface Transport {
  /**
   * Starts receiving. If `self.address` is `undefined`, the member accepts no connections. A member that
   * reopens its store calls this again, with a new receiver, after {@link close} has resolved.
   */
  start(self: TransportMember, receiver: TransportReceiver): Promise<void>
  /**
   * Replaces the set of peers.
   *
   * @param members Addresses by member id. May include this member.
   * @param index Log index of this membership, or 0 if it comes from the initial configuration. A peer with a
   *   higher index has a newer membership, so the address that it advertises overrides the one in `members`.
   */
  setMembers(members: ReadonlyMap<number, string>, index: number): void
  /** Throws `InvalidArgumentError` if no peer could connect to `address`. Default: any string is valid. */
  checkAddress?(address: string): void
  /** Queues or drops a message. Never blocks or throws. */
  send(to: number, message: Uint8Array): void
  /**
   * Transfers a snapshot. Resolves when the receiver has all of it, and rejects if the transfer fails.
   *
   * @param message Opaque message to pass to {@link TransportReceiver.snapshot}.
   * @param bytes Total size of the snapshot.
   * @param read Streams the snapshot from a byte offset, so that an interrupted transfer can resume.
   */
  sendSnapshot(
    to: number,
    message: Uint8Array,
    bytes: number,
    read: (from: number) => AsyncIterable<Uint8Array>,
  ): Promise<void>
  /** Stops sending and receiving. Idempotent. */
  close(): Promise<void>
}

/** The identity and addresses of the member that owns a transport. */
export interface TransportMember {
  /** Cluster name. Connections from other clusters are rejected. */
  readonly cluster: string
  readonly id: number
  /** The address to which peers connect. */
  readonly address: string | undefined
  /** The address to bind. Default: `address`. */
  readonly listen?: string | undefined
}

/** Callbacks from a transport to its member. The member takes ownership of the buffers passed to them. */
export interface TransportReceiver {
  /** Called when a link to or from peer `id` is established. Earlier messages may have been lost. */
  connected?(id: number): void
  /** Called when the link from peer `id` breaks, and after each failed attempt to restore it. */
  disconnected?(id: number, error: unknown): void
  /** Delivers a message from member `from`. */
  message(from: number, message: Uint8Array): void
  /** Starts or resumes receiving a snapshot whose total size is `bytes`. */
  snapshot(from: number, message: Uint8Array, bytes: number): Promise<IncomingSnapshot>
}

/**
 * Returns whether `next` is the first membership to list `self` at the address to which it has moved. The
 * transport must then repeat its handshakes, because a peer that has missed the change still dials the old
 * address, and may have no other member from which to learn the new one.
 */
export function isMoveListed(
  { id, address }: TransportMember,
  previous: ReadonlyMap<number, string>,
  next: ReadonlyMap<number, string>,
): boolean {
  return (previous.get(id) ?? address) !== address && next.get(id) === address
}
