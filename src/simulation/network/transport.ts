/** Interface for message and snapshot delivery between the nodes of a cluster. */

/**
 * Best-effort delivery. The engine tolerates lost, duplicated, delayed and reordered messages.
 *
 * A transport decides neither who is a member nor where it is. It dials the addresses that it is given, and
 * reports every process that dials it to {@link TransportReceiver.greeted}.
 */
export interface Transport {
  /**
   * Starts receiving. If `self.address` is `undefined`, the node accepts no connections. A node that
   * reopens its store calls this again, with a new receiver, after {@link close} has resolved.
   */
  start(self: TransportMember, receiver: TransportReceiver): Promise<void>
  /**
   * Replaces the set of peers, which never includes this node. Messages from a peer must come only from the
   * process at its address. The connections of a peer whose address is unchanged must stay open.
   */
  setPeers(peers: ReadonlyMap<number, PeerAddress>): void
  /** Throws `InvalidArgumentError` if no peer could connect to `address`. Default: any string is valid. */
  checkAddress?(address: string): void
  /**
   * Queues or drops a message for each of the nodes `to`. It never blocks, and throws only if `chunks` is
   * not an array of `Uint8Array`.
   *
   * @param chunks The message in parts, which {@link TransportReceiver.message} receives joined, in a buffer of its
   *   own. They never change, so the transport may keep them. They are shared with the log, so it must not change
   *   them, detach them as a Web byte stream does, or hand them to a receiver.
   */
  send(to: readonly number[], chunks: readonly Uint8Array[]): void
  /**
   * Transfers a snapshot. Resolves when the receiver has all of it, and rejects if the transfer fails.
   *
   * @param message Opaque message to pass to {@link TransportReceiver.snapshot}. Do not change or detach it.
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

/** Where to dial a peer. */
export interface PeerAddress {
  readonly address: string
  /** False for a peer outside the membership, whose absence is no reason for a warning. */
  readonly isMember: boolean
}

/** The identity and addresses of the node that owns a transport. */
export interface TransportMember {
  /** Cluster name. Connections from other clusters are rejected. */
  readonly cluster: string
  readonly id: number
  /** The address to which peers connect. */
  readonly address: string | undefined
  /** The address to bind. Default: `address`. */
  readonly listen?: string | undefined
}

/**
 * Callbacks from a transport to its node. The node takes ownership of the buffers passed to them. It
 * keeps them, so they must not be in Node's shared Buffer pool, which a Web byte stream can detach.
 */
export interface TransportReceiver {
  /**
   * Called when a process that claims to be node `id` at `address` dials this node, before the transport
   * accepts or rejects it. The node may call {@link Transport.setPeers} at once, in order to try that address.
   */
  greeted(id: number, address: string): void
  /** Called when a link to or from peer `id` is established. Earlier messages may have been lost. */
  connected?(id: number): void
  /** Called when the link from peer `id` breaks, and after each failed attempt to restore it. */
  disconnected?(id: number, error: unknown): void
  /** Delivers a message from node `from`. */
  message(from: number, message: Uint8Array): void
  /** Starts or resumes receiving a snapshot whose total size is `bytes`. */
  snapshot(from: number, message: Uint8Array, bytes: number): Promise<IncomingSnapshot>
}

/** The receiving side of the transfer of a snapshot. A later transfer invalidates it. */
export interface IncomingSnapshot {
  /** Number of bytes already received. The sender resumes there. */
  readonly offset: number
  /** Appends a copy of `chunk`. Await each call, because it applies backpressure. */
  write(chunk: Uint8Array): Promise<void>
  /** Verifies and publishes the snapshot. It is durable when the promise resolves. */
  finish(): Promise<void>
}
