/** Manages the connections to one remote member, and reconnects with exponential backoff. */
import type { Socket } from 'node:net'
import { Outbox } from './outbox.ts'

const minBackoffMs = 50
/** Must stay below one second, the shortest time that a sole founder listens for an existing cluster. */
const maxBackoffMs = 500
/** A link that breaks sooner counts as a failed attempt, although its handshake has succeeded. */
const minStableMs = 1000
/** Consecutive failures tolerated without a warning. A few are normal while a peer starts or restarts. */
const unreportedFailures = 3

export interface PeerOptions {
  readonly address: string
  /**
   * Receives the peer's messages until the connection closes or `signal` aborts. Calls `onReply` with the
   * peer's process id after the handshake.
   *
   * @throws {Error} If the connection cannot be established or fails.
   */
  readonly listen: (signal: AbortSignal, onReply: (processId: string) => void) => Promise<void>
  /** Called when a connection or an attempt ends. `isPersistent` is set after several failures in a row. */
  readonly report: (error: unknown, isPersistent: boolean) => void
}

export class Peer {
  readonly address: string
  readonly outbox: Outbox = new Outbox()
  readonly #options: PeerOptions
  readonly #closing = new AbortController()
  #processId: string | undefined
  /** The attempts that have ended since the last handshake. */
  #failures = 0
  /** The last backoff, and the process that last called {@link wake}. A stable link resets both. */
  #backoffMs = minBackoffMs
  #wokenBy: string | undefined
  #cancelBackoff = () => {}
  #incoming: { socket: Socket; ended: Promise<void> } | undefined

  constructor(options: PeerOptions) {
    this.address = options.address
    this.#options = options
    void this.#receiveLoop()
  }

  /** Id of the process listening at the peer's address, or `undefined` while disconnected. */
  get processId(): string | undefined {
    return this.#processId
  }

  /** Signal that aborts when the peer is removed or the transport closes. */
  get signal(): AbortSignal {
    return this.#closing.signal
  }

  /**
   * Ends the current backoff early, because the peer's process `processId` has dialed this member and so is
   * up. Each process may do that once until a link is stable. Otherwise two members whose links keep breaking
   * would wake each other without pause.
   */
  wake(processId: string): void {
    if (processId === this.#wokenBy) return
    this.#wokenBy = processId
    this.#cancelBackoff()
  }

  /** Aborts any earlier snapshot transfer from this peer, waits for it to end, then calls `receive`. */
  async receiveSnapshot(socket: Socket, receive: () => Promise<void>): Promise<void> {
    const earlier = this.#incoming
    earlier?.socket.destroy()
    const ended = (earlier?.ended ?? Promise.resolve()).then(receive)
    this.#incoming = { socket, ended: ended.catch(() => {}) }
    await ended
  }

  close(): void {
    this.#closing.abort()
    this.#cancelBackoff()
    this.outbox.close()
    this.#incoming?.socket.destroy()
  }

  async #receiveLoop(): Promise<void> {
    while (!this.signal.aborted) {
      try {
        await this.#receive()
      } catch (error) {
        if (!this.signal.aborted) this.#options.report(error, this.#failures >= unreportedFailures)
      }
      this.#failures += 1
      this.#backoffMs = Math.min(maxBackoffMs, 2 * this.#backoffMs)
      if (!this.signal.aborted) await this.#backOff(this.#backoffMs)
    }
  }

  async #receive(): Promise<void> {
    let connectedAtMs = Number.POSITIVE_INFINITY
    try {
      await this.#options.listen(this.signal, (processId) => {
        connectedAtMs = performance.now()
        this.#processId = processId
        this.#failures = 0
      })
    } finally {
      this.#processId = undefined
      if (performance.now() - connectedAtMs >= minStableMs) {
        this.#backoffMs = minBackoffMs
        this.#wokenBy = undefined
      }
    }
    throw new Error('connection closed by peer')
  }

  /** Waits between `ms / 2` and `ms`. The jitter keeps members from reconnecting simultaneously. */
  #backOff(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms * (1 - Math.random() / 2))
      this.#cancelBackoff = () => {
        clearTimeout(timer)
        resolve()
      }
    })
  }
}
