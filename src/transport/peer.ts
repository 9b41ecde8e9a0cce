/** Another member, as long as it is one: what it sends, and what is sent to it. */
import type { Socket } from 'node:net'
import { Outbox } from './outbox.ts'

const pauseMsMin = 50
const pauseMsMax = 2000
/** Members that start together, or one that starts again, are nothing to report. */
const unreportedFailures = 3

export interface PeerOptions {
  readonly address: string
  /**
   * Receives the member's messages, until the connection ends or `signal` is aborted. `onAnswer` is told which process it is that answers.
   * @throws why there is no connection, or none any more
   */
  readonly listen: (signal: AbortSignal, onAnswer: (process: string) => void) => Promise<void>
  /** Is told why there still is no connection. */
  readonly report: (error: unknown) => void
}

export class Peer {
  readonly address: string
  readonly outbox: Outbox = new Outbox()
  readonly #options: PeerOptions
  readonly #closing = new AbortController()
  #process: string | undefined
  #endPause = () => {}
  #incoming: { socket: Socket; ended: Promise<void> } | undefined

  constructor(options: PeerOptions) {
    this.address = options.address
    this.#options = options
    void this.#receiveAlways()
  }

  /** The process that answers at the member's address; `undefined` while there is no connection to it. */
  get process(): string | undefined {
    return this.#process
  }

  /** Is aborted when it is no member any more. */
  get signal(): AbortSignal {
    return this.#closing.signal
  }

  /** The member is there: the next try need not wait. */
  wake(): void {
    this.#endPause()
  }

  /** Receives a snapshot over `socket` by `receive`, after an earlier transfer has ended. */
  async receiveSnapshot(socket: Socket, receive: () => Promise<void>): Promise<void> {
    const earlier = this.#incoming
    earlier?.socket.destroy()
    const ended = (earlier?.ended ?? Promise.resolve()).then(receive)
    this.#incoming = { socket, ended: ended.catch(() => {}) }
    await ended
  }

  close(): void {
    this.#closing.abort()
    this.#endPause()
    this.outbox.close()
    this.#incoming?.socket.destroy()
  }

  async #receiveAlways(): Promise<void> {
    let failures = 0
    while (!this.signal.aborted) {
      const from = performance.now()
      try {
        await this.#receive()
      } catch (error) {
        if (failures >= unreportedFailures && !this.signal.aborted) this.#options.report(error)
      }
      failures = performance.now() - from > pauseMsMax ? 0 : failures + 1
      if (!this.signal.aborted) await this.#pause(Math.min(pauseMsMax, pauseMsMin * 2 ** failures))
    }
  }

  async #receive(): Promise<void> {
    try {
      await this.#options.listen(this.signal, (process) => {
        this.#process = process
      })
    } finally {
      this.#process = undefined
    }
    throw new Error('it closed the connection')
  }

  /** Waits for `ms` or up to a half less: members that lost each other at one moment do not come back at one moment. */
  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms * (1 - Math.random() / 2))
      this.#endPause = () => {
        clearTimeout(timer)
        resolve()
      }
    })
  }
}
