/** Traces a command into a file, so that its replay can consult the files that it left. */
import { execFileSync } from 'node:child_process'
import { closeSync, createReadStream, openSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readLines } from '../core/processes.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { forkCalls } from '../trace/process-table.ts'
import { CallReader, decodeTraceLine, type TracedCall } from '../trace/traced-call.ts'

/** Runs `body` with the path for a trace. It is not on tmpfs, because it is four times as large as the data. */
export const withTraceFile = <T>(body: (path: string) => Promise<T>): Promise<T> =>
  withScratchDirectory((directory) => body(join(directory, 'trace')), tmpdir())

/** Passes each call to `onCall`. The creation of a thread comes before the thread's own calls. */
export async function readTrace(
  path: string,
  onCall: (call: TracedCall) => void,
  reader: CallReader = new CallReader(),
): Promise<void> {
  const order = new ForkOrder(onCall)
  for await (const line of readLines(createReadStream(path, { highWaterMark: 2 ** 20 }), decodeTraceLine)) {
    const call = reader.parse(line)
    if (call !== undefined) order.add(call)
  }
  order.end()
}

/**
 * Like {@link readTrace}, but lets `reader` see each line while `run` is still tracing into `path`. Returns the
 * result of `run`.
 */
export async function readLiveTrace<T>(
  path: string,
  onCall: (call: TracedCall) => void,
  reader: CallReader,
  run: () => Promise<T>,
): Promise<T> {
  execFileSync('mkfifo', [path])
  // Our own writer ends the stream even if strace never opens the pipe.
  const writer = openSync(path, 'r+')
  const [, result] = await Promise.all([
    readTrace(path, onCall, reader),
    run().finally(() => closeSync(writer)),
  ])
  return result
}

/**
 * A child often runs before the call that created it has returned, and only that call's result names its
 * parent. This holds the trace back until the result is known, and moves it before the child's first call:
 *
 *     10 vfork( <unfinished ...>           10 vfork( <unfinished ...>
 *     11 dup2(3, 1) = 1              =>    10 vfork() = 11
 *     10 <... vfork resumed>) = 11         11 dup2(3, 1) = 1
 */
export class ForkOrder {
  readonly #onCall: (call: TracedCall) => void
  readonly #known = new Set<number>()
  /** The threads whose fork has been passed on without its result. */
  readonly #forking = new Set<number>()
  readonly #held: TracedCall[] = []

  constructor(onCall: (call: TracedCall) => void) {
    this.#onCall = onCall
  }

  add(call: TracedCall): void {
    this.#held.push(call)
    if (this.#held.length === 1 || isForkResult(call)) this.#release()
  }

  end(): void {
    for (const call of this.#held.splice(0)) this.#pass(call)
  }

  #release(): void {
    for (let call = this.#held[0]; call !== undefined; call = this.#held[0]) {
      if (!this.#known.has(call.thread) && !this.#passCreationOf(call.thread)) return
      this.#held.shift()
      this.#pass(call)
    }
  }

  /** Returns `false` if a fork that has not returned yet may have created the thread. */
  #passCreationOf(child: number): boolean {
    const positions = Array.from(this.#forking, (parent) =>
      this.#held.findIndex((call) => call.thread === parent && isForkResult(call)),
    )
    const at = positions.find((position) => Number(this.#held[position]?.result) === child)
    if (at === undefined) return !positions.includes(-1)
    for (const creation of this.#held.splice(at, 1)) this.#pass(creation)
    return true
  }

  #pass(call: TracedCall): void {
    const { thread, name, result } = call
    this.#known.add(thread)
    if (isForkResult(call)) {
      this.#forking.delete(thread)
      this.#known.add(Number(result))
    } else if (forkCalls.includes(name)) this.#forking.add(thread)
    // The kernel may reuse the ID.
    else if (name.startsWith('exit') && result !== undefined) this.#known.delete(thread)
    this.#onCall(call)
  }
}

const isForkResult = ({ name, result }: TracedCall): boolean =>
  result !== undefined && forkCalls.includes(name)
