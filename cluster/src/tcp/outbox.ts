/** Bounded queue of outgoing messages for one peer. Drops the oldest messages when full. */
import type { Socket } from 'node:net'
import { type SharedFrame, toSharedFrame } from './frames.ts'

const maxFrames = 4096
const maxBytes = 64 * 1024 * 1024
const keepaliveIntervalMs = 1000
const keepaliveFrame = toSharedFrame([])

export class Outbox {
  #socket: Socket | undefined
  #frames: SharedFrame[] = []
  #bytes = 0
  #isFlushScheduled = false

  /** Switches to `socket`. Flushes and closes the previous socket, dropping any unsent messages. */
  connect(socket: Socket): void {
    this.close()
    this.#socket = socket
    const keepalive = setInterval(() => this.#enqueue(keepaliveFrame), keepaliveIntervalMs)
    socket.on('drain', () => this.#flush())
    socket.on('close', () => {
      clearInterval(keepalive)
      if (this.#socket === socket) this.close()
    })
  }

  /**
   * Queues `frame` to be written on `process.nextTick`, or once the socket drains. Drops it if there is no
   * connection.
   */
  send(frame: SharedFrame): void {
    if (this.#socket !== undefined) this.#enqueue(frame)
  }

  close(): void {
    // Send the queued messages first, so that peers do not have to wait for a timeout.
    if (this.#socket?.writable) this.#flush()
    this.#socket?.destroy()
    this.#socket = undefined
    this.#frames = []
    this.#bytes = 0
  }

  #enqueue(frame: SharedFrame): void {
    this.#frames.push(frame)
    this.#bytes += frame.payloadBytes
    while (this.#frames.length > maxFrames || (this.#bytes > maxBytes && this.#frames.length > 1))
      this.#dequeue()
    if (this.#isFlushScheduled) return
    this.#isFlushScheduled = true
    process.nextTick(() => {
      this.#isFlushScheduled = false
      this.#flush()
    })
  }

  #dequeue(): SharedFrame {
    const frame = this.#frames.shift() ?? keepaliveFrame
    this.#bytes -= frame.payloadBytes
    return frame
  }

  #flush(): void {
    const socket = this.#socket
    socket?.cork()
    while (socket?.writableNeedDrain === false && this.#frames.length > 0)
      for (const chunk of this.#dequeue().chunks) socket.write(chunk)
    socket?.uncork()
  }
}
