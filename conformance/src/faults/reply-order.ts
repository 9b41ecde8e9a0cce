/**
 * A line protocol program acknowledges a write when it replies. The child process reports the acknowledgement
 * a little later, and by then the program may have made more system calls. In the order of the trace, a sync
 * that follows the reply would seem timely, and the crash points of a seed would depend on the scheduler.
 */
import { parseDescriptorPath, parseTracedBytes, type TracedCall } from '../trace/traced-call.ts'
import type { ChildMessage } from './child.ts'

/** Holds traced calls back until the child's next message shows which of them followed a reply. */
export class ReplyOrder {
  readonly #held: { readonly call: TracedCall; readonly isResumed: boolean }[] = []
  readonly #threadsInCall = new Set<number>()
  #channels: readonly string[] = []
  /** The number of replies that have been released in the current step. */
  #released = 0

  hold(call: TracedCall): void {
    const isResumed = this.#threadsInCall.delete(call.thread)
    if (call.result === undefined) this.#threadsInCall.add(call.thread)
    this.#held.push({ call, isResumed })
  }

  /** Releases the calls that precede `message`, in order. Default: all of them. */
  release(message?: ChildMessage): TracedCall[] {
    if (message?.kind === 'opened') this.#channels = message.replyChannels
    // A reply counts from the start of its write, which always precedes the message.
    const replies = this.#held.map(({ call, isResumed }) => (isResumed ? 0 : this.#countReplies(call)))
    const total = replies.reduce((sum, count) => sum + count, this.#released)
    const reply = replyBehind(message, total)
    const isTraced = reply > 0 && reply <= total
    let count = 0
    while (count < replies.length && !(isTraced && this.#released >= reply))
      this.#released += replies[count++] as number
    if (message?.kind === 'started') this.#released = 0
    return this.#held.splice(0, count).map(({ call }) => call)
  }

  #countReplies({ name, args }: TracedCall): number {
    if (!name.startsWith('write') || !this.#channels.includes(parseDescriptorPath(args[0]) ?? '')) return 0
    return parseTracedBytes(args[1]).toString('latin1').split('\n').length - 1
  }
}

/** Returns which reply of its step `message` reports, counted from 1, or 0 if it is no acknowledgement. */
function replyBehind(message: ChildMessage | undefined, latest: number): number {
  switch (message?.kind) {
    case 'part-durable':
      return message.part + 1
    case 'ended':
      return 'returned' in message.result ? latest : 0
    case 'opened':
    case 'closed':
      return latest
    default:
      return 0
  }
}
