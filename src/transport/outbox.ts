/** Messages on their way to one member: a bounded queue before its socket. */
import type { Socket } from 'node:net'
import { emptyFrame, toFrame } from './frames.ts'

const framesMax = 4096
const bytesMax = 64 * 1024 * 1024
/** How often the other side hears that we are alive. */
const aliveEveryMs = 1000

export class Outbox {
  #socket: Socket | undefined
  #frames: Uint8Array[] = []
  #bytes = 0
  #isFlushDue = false

  /** Sends over `socket` from now on, until it closes. The one before is closed. */
  connect(socket: Socket): void {
    this.close()
    this.#socket = socket
    const alive = setInterval(() => this.#add(emptyFrame), aliveEveryMs)
    socket.on('drain', () => this.#flush())
    socket.on('close', () => {
      clearInterval(alive)
      if (this.#socket === socket) this.close()
    })
  }

  /** Sends `message` at the end of this turn of the event loop or, when the socket is full, later. Without a socket it is dropped. */
  send(message: Uint8Array): void {
    if (this.#socket !== undefined) this.#add(toFrame(message))
  }

  close(): void {
    this.#socket?.destroy()
    this.#socket = undefined
    this.#frames = []
    this.#bytes = 0
  }

  #add(frame: Uint8Array): void {
    this.#frames.push(frame)
    this.#bytes += frame.length
    while (this.#frames.length > framesMax || (this.#bytes > bytesMax && this.#frames.length > 1))
      this.#take()
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    process.nextTick(() => {
      this.#isFlushDue = false
      this.#flush()
    })
  }

  #take(): Uint8Array | undefined {
    const frame = this.#frames.shift()
    this.#bytes -= frame?.length ?? 0
    return frame
  }

  #flush(): void {
    const socket = this.#socket
    socket?.cork()
    while (socket?.writableNeedDrain === false && this.#frames.length > 0)
      socket.write(this.#take() ?? emptyFrame)
    socket?.uncork()
  }
}
