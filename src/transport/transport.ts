/** The port: what carries messages between the members of a cluster. */

/** May lose, double or delay messages, and change their order: the engine copes with all of it. */
export interface Transport {
  /** Begins to receive. Called once. `own.address` is `undefined` for a member that nobody connects to. */
  start(own: TransportMember, receiver: TransportReceiver): Promise<void>
  /**
   * The members that may be talked to, and may talk to us, from now on: id to address. May name this member, too. `index` is that of the
   * log entry that made them the members, 0 for those of the first start: a member that we do not know is let in if it knows newer
   * members than we do, for then we are behind.
   */
  setMembers(members: ReadonlyMap<number, string>, index: number): void
  /** Sends soon, or drops the message. Never waits and never throws. */
  send(to: number, message: Uint8Array): void
  /**
   * Sends a snapshot: `message` is the engine's, `read(from)` gives the data from a byte on, so that a broken transfer goes on where it
   * ended. Resolves when the receiver has all of it, and rejects when it is given up.
   */
  sendSnapshot(
    to: number,
    message: Uint8Array,
    bytes: number,
    read: (from: number) => AsyncIterable<Uint8Array>,
  ): Promise<void>
  /** Sends and receives no more. Twice is fine. */
  close(): Promise<void>
}

export interface TransportMember {
  /** The cluster's name: members of another one are refused. */
  readonly cluster: string
  readonly id: number
  readonly address: string | undefined
  /** Of its disk. */
  readonly storageId: number
}

/** What a transport hands over to its member. The bytes are the member's from then on. */
export interface TransportReceiver {
  /**
   * Whether member `id` has the storage that it had when this one first met it. Else it has lost its disk, and with it its votes: do not
   * talk to it.
   */
  isUnchanged(id: number, storageId: number): boolean
  message(from: number, message: Uint8Array): void
  /** A snapshot of `bytes` bytes begins to arrive, or goes on after its transfer broke. */
  snapshot(from: number, message: Uint8Array, bytes: number): Promise<IncomingSnapshot>
}

export interface IncomingSnapshot {
  /** How many bytes are here already: send those after them. */
  readonly have: number
  write(part: Uint8Array): Promise<void>
  /** All bytes were written. Resolves when they are durable. */
  done(): Promise<void>
}
