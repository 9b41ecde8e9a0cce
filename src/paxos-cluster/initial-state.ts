/**
 * A Paxos member has no snapshot at first, so it may recover by replaying its log from the first entry. When it
 * reopens its store, an in-memory machine must therefore return to the state in which it started.
 */
import { MachineFailedError, type StateMachine, withMinVersion } from '../replica/index.ts'

/** Returns a function that saves the machine's state on its first call, and loads that state on later calls. */
export function keepInitialState<C, R>(machine: StateMachine<C, R>): () => Promise<void> {
  const at = withMinVersion({ index: 0, term: 0, time: 0, revision: 0, version: 1 }, machine)
  let saved: readonly Uint8Array[] | undefined

  async function save(): Promise<Uint8Array[]> {
    const image = await machine.snapshot(at)
    const chunks: Uint8Array[] = []
    try {
      for await (const chunk of copyChunks(image.data)) chunks.push(chunk)
    } finally {
      await image.release?.()
    }
    return chunks
  }

  return async () => {
    if (machine.disk) return
    try {
      if (saved) await machine.restore(copyChunks(saved), at)
      else saved = await save()
    } catch (error) {
      throw new MachineFailedError(0, error)
    }
  }
}

async function* copyChunks(data: Iterable<unknown> | AsyncIterable<unknown>): AsyncGenerator<Uint8Array> {
  for await (const chunk of data) {
    if (!(chunk instanceof Uint8Array)) throw new TypeError('snapshot data must consist of Uint8Array chunks')
    yield Buffer.from(chunk)
  }
}
