import { MessageChannel, type MessagePort } from 'node:worker_threads'

let closedPort: MessagePort | undefined

/**
 * Returns the memory of `buffer` to the system, and leaves every view of it empty. Dropping the references would
 * not do, because an idle process may never collect its garbage.
 *
 * @param buffer A buffer with memory of its own, as from `Buffer.allocUnsafeSlow`.
 */
export function freeBuffer(buffer: Buffer | undefined): void {
  if (buffer === undefined || buffer.length === 0) return
  // `ArrayBuffer#transfer` needs Node 21. A closed port takes over what is sent to it, and discards it.
  if (closedPort === undefined) {
    closedPort = new MessageChannel().port1
    closedPort.close()
  }
  closedPort.postMessage(undefined, [buffer.buffer as ArrayBuffer])
}
