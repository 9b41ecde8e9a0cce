/** Interface for message and snapshot delivery between cluster members. */
import type { IncomingSnapshot } from '../snapshots/index.ts'

/** Best-effort delivery. The engine tolerates lost, duplicated, delayed and reordered messages. */
export interface Transport {
  /** Starts receiving. Called once. If `self.address` is `undefined`, the member accepts no connections. */
  start(self: TransportMember, receiver: TransportReceiver): Promise<void>
  /**
   * Replaces the set of peers.
   *
   * @param members Addresses by member id. May include this member.
   * @param index Log index of this membership, or 0 if it comes from the initial configuration. An unknown
   *   peer with a higher index must be accepted, because the local membership is then out of date.
   */
  setMembers(members: ReadonlyMap<number, string>, index: number): void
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

export interface TransportMember {
  /** Cluster name. Connections from other clusters are rejected. */
  readonly cluster: string
  readonly id: number
  readonly address: string | undefined
  /** Random id of the member's store. See {@link TransportReceiver.verifyPeerStorageId}. */
  readonly storageId: number
}

/** Callbacks from a transport to its member. The member takes ownership of the buffers passed to them. */
export interface TransportReceiver {
  /**
   * Returns whether member `id` has the same storage id as on first contact. If not, that member has lost its
   * disk and its votes, and the transport must reject its connections.
   */
  verifyPeerStorageId(id: number, storageId: number): boolean
  message(from: number, message: Uint8Array): void
  /** Starts or resumes receiving a snapshot whose total size is `bytes`. */
  snapshot(from: number, message: Uint8Array, bytes: number): Promise<IncomingSnapshot>
}
