import type { TracedCall } from '../trace/traced-call.ts'
import type { ChildMessage } from './child.ts'
import type { ProcessExit } from './storage-process.ts'
import type { StoreSyscall } from './store-syscalls.ts'

/** Receives what `NodeTracer` or `StraceTracer` sees of a history, in the order in which it took effect. */
export interface TraceListener {
  /** Returns the description of a call that has finished, and that concerns the store's files. */
  onCall(call: TracedCall): StoreSyscall | undefined
  onMessage(message: ChildMessage): void
  onExit(exit: ProcessExit): void
  /** Returns whether the child, which pauses after so many steps, must skip to its last step. */
  isLongEnough(stepCount: number): boolean
  /** Whether a call has met an injected fault. */
  hasFault(): boolean
}
