/** Runs a history in a child process that intercepts `node:fs`. */
import type { DiskState } from 'holdfast/internal/disk'
import type { Adapter } from '../core/adapter.ts'
import type { Recorder } from '../trace/recorder.ts'
import type { CallAddress, TracedCall } from '../trace/traced-call.ts'
import type { ChildMessage, RunRequest } from './child.ts'
import { StorageProcess } from './storage-process.ts'
import type { StoreSyscall } from './store-syscalls.ts'
import type { Target } from './target.ts'
import type { TraceListener } from './trace-listener.ts'

export class NodeTracer {
  readonly kind = 'node'
  /** How to aim a fault at each call. */
  readonly addresses: Map<StoreSyscall, CallAddress> = new Map()
  /** The paths in the addresses of all calls, in the order of their first use. */
  readonly paths: Set<string> = new Set()
  /** What the store does that this recorder cannot see, as a phrase that completes "the store ...". */
  unseenActivity: string | undefined
  /** The disk at which the history of a faulted run ended, if its process has lived on. */
  endDisk: DiskState | undefined
  readonly #adapter: Adapter
  readonly #recorder: Recorder<unknown>
  readonly #listener: TraceListener

  constructor(adapter: Adapter, recorder: Recorder<unknown>, listener: TraceListener) {
    this.#adapter = adapter
    this.#recorder = recorder
    this.#listener = listener
  }

  /**
   * A history with a fault should end in a crash, but killing and replacing the process each time would be too
   * slow. Instead, the modelled disk is saved in `endDisk` when the history ends, and the store is closed
   * normally. The calls of that close are replayed only so that the model can be compared with the real files.
   */
  async run(target: Target, request: RunRequest): Promise<void> {
    const process = StorageProcess.acquire(target, { role: request.fault ? 'faults' : 'recording' })
    process.send(request)
    await this.#read(process, request).catch((error) => process.abort(error))
  }

  async #read(process: StorageProcess, request: RunRequest): Promise<void> {
    const listener = this.#listener
    const isFaulted = request.fault !== undefined
    for (let line = await process.readLine(); line !== undefined; line = await process.readLine()) {
      const message = JSON.parse(line) as ChildMessage
      if (message.kind !== 'called') process.noteProgress()
      if (message.kind === 'pausing') process.answer(listener.isLongEnough(message.stepCount))
      if (message.kind === 'called') this.#onCall(message.call, message.data)
      else if (message.kind === 'closing' && isFaulted) this.endDisk = this.#recorder.replayer.disk
      else if (this.endDisk === undefined) this.#onMessage(message)
      if (message.kind !== 'finished') continue
      // A run may have missed its fault because of state that an earlier fault left in the process.
      return !isFaulted || listener.hasFault() ? process.release(message) : process.kill()
    }
    const exit = await process.exited
    if (this.endDisk === undefined) listener.onExit(exit)
  }

  #onMessage(message: ChildMessage): void {
    if (message.kind !== 'unseen') this.#listener.onMessage(message)
    // Holdfast's `FileSystem` does all I/O through `node:fs`. Its addon only takes locks.
    else if (!this.#adapter.acceptsFileSystem) this.unseenActivity = message.activity
  }

  #onCall(sent: TracedCall, data: string | undefined): void {
    const call = data === undefined ? sent : { ...sent, data: Buffer.from(data, 'base64') }
    const address = call.address as CallAddress
    this.paths.add(address.path)
    if (this.endDisk !== undefined) return void Array.from(this.#recorder.replayer.apply(call))
    const syscall = this.#listener.onCall(call)
    if (syscall !== undefined) this.addresses.set(syscall, address)
  }
}
