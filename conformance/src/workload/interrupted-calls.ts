/** Finds the files that a killed thread may have changed without the trace showing it. */
import { syscallEffects } from '../trace/syscall-replayer.ts'
import { bytesOfWrite, parseTracedNumber, type TracedCall } from '../trace/traced-call.ts'

/**
 * If a thread is killed after its call has returned, but before strace has read the result, strace can print an
 * arbitrary one. Each of these lines has been the last of a thread that wrote both bytes:
 *
 *     write(1, "x\n", 2) = ?
 *     write(1, "x\n", 2) = -1 (errno 18446744073709551615)
 *     write(1, "x\n", 2) = 1
 *
 * So the last call of a thread is trusted only if it shows a complete success. A thread that ends by itself is
 * not affected, because its last call is `exit` or `exit_group`.
 */
export class InterruptedCalls {
  readonly #lastCalls = new Map<number, { readonly call: TracedCall; readonly path: string }>()

  /** @param path The data file on which the call operates, if any. */
  apply(call: TracedCall, path: string | undefined): void {
    if (path === undefined) this.#lastCalls.delete(call.thread)
    else this.#lastCalls.set(call.thread, { call, path })
  }

  /** Call this at the end of the trace. */
  listPaths(): string[] {
    return [...this.#lastCalls.values()].filter(({ call }) => !showsSuccess(call)).map(({ path }) => path)
  }
}

function showsSuccess(call: TracedCall): boolean {
  const effect = syscallEffects.get(call.name)
  // An arbitrary number can be an open descriptor, which strace then prints with its path.
  if (effect === 'open') return false
  const result = parseTracedNumber(call.result) ?? -1
  return effect === 'write' ? result === bytesOfWrite(call).length : result >= 0
}
