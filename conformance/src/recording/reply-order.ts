/**
 * A line protocol program acknowledges a write when it replies. The child process reports the acknowledgement
 * a little later, and by then the program may have made more system calls. In the order of the trace, a sync
 * that follows the reply would seem timely, and the crash points of a seed would depend on the scheduler.
 */
import { isClose } from '../core/oracle.ts'
import { parseDescriptorPath, parseTracedBytes, type TracedCall } from '../trace/traced-call.ts'
import type { ChildMessage } from './child.ts'

/** Holds back the calls that follow a reply, until the child has reported that reply. */
export class ReplyOrder {
  readonly #onCall: (call: TracedCall) => void
  readonly #held: { readonly call: TracedCall; readonly replies: number }[] = []
  #channels: readonly string[] = []
  /** The number of replies in this step that have been passed on. */
  #replies = 0
  /** The number of them that the child has reported. Infinite while no acknowledgement is due. */
  #reported = Number.POSITIVE_INFINITY

  /** @param onCall Receives every call, in the order of the trace. */
  constructor(onCall: (call: TracedCall) => void) {
    this.#onCall = onCall
  }

  addCall(call: TracedCall): void {
    // A reply counts from the start of its write, which always precedes the message.
    this.#held.push({ call, replies: call.isResumed ? 0 : this.#countReplies(call) })
    this.#release(this.#reported)
  }

  /** Calls `handle` at the place of `message` among the calls. */
  addMessage(message: ChildMessage, handle: () => void): void {
    if (message.kind === 'part-durable') {
      // Earlier parts may have failed, which is not reported separately.
      this.#release(message.part)
      handle()
      this.#release(message.part + 1)
      return
    }
    const isAcknowledgement =
      message.kind === 'closed' || (message.kind === 'ended' && 'returned' in message.result)
    if (!isAcknowledgement) this.flush()
    handle()
    this.flush()
    if (message.kind === 'opened') this.#channels = message.replyChannels
    if ((message.kind === 'started' && message.action.kind === 'call') || isClose(message)) {
      this.#replies = 0
      this.#reported = 0
    }
  }

  isReply({ name, args }: TracedCall): boolean {
    return name.startsWith('write') && this.#channels.includes(parseDescriptorPath(args[0]) ?? '')
  }

  /** Passes on all calls that are held. */
  flush(): void {
    this.#release(Number.POSITIVE_INFINITY)
  }

  /** Passes on the calls up to and including the first reply after the `reported` ones. */
  #release(reported: number): void {
    this.#reported = reported
    while (this.#replies <= reported) {
      const next = this.#held.shift()
      if (next === undefined) return
      this.#replies += next.replies
      this.#onCall(next.call)
    }
  }

  #countReplies(call: TracedCall): number {
    if (!this.isReply(call)) return 0
    return parseTracedBytes(call.args[1]).toString('latin1').split('\n').length - 1
  }
}
