/** Node fixtures for the command-line tests. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { StoreObserver } from '../../src/api/holdfast.ts'
import { FileStateMachine, type LmdbStateMachine } from '../../src/api/kv.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

interface NodeOptions {
  readonly directory?: string
  readonly Machine?: typeof FileStateMachine | typeof LmdbStateMachine
  readonly observer?: StoreObserver
}

const term = 2

/** Starts a node with Raft storage and a key-value store in `state/`. Each entry puts one key. */
export async function startNode({
  directory = join(temporaryDirectory(), 'node-1'),
  Machine = FileStateMachine,
  observer,
}: NodeOptions = {}) {
  const options = { create: true, name: 'log', observer }
  const storage = RaftStorage.open(directory, options)
  const machine = new Machine(join(directory, 'state'), options)
  await machine.start()
  return {
    directory,
    storage,
    machine,
    /** Appends, commits and applies `count` entries. */
    async add(count: number): Promise<void> {
      const indexes = Array.from({ length: count }, (_, at) => storage.log.lastIndex + 1 + at)
      const valueAt = (index: number) => Buffer.from(`value ${index}.`)
      const at = (index: number) => ({ index, term, time: index, revision: index })
      const commit = storage.log.lastIndex + count
      await storage.save({
        hardState: { currentTerm: term, votedFor: 'node-2', commit },
        entries: indexes.map((index) => ({ index, term, kind: 'command', data: valueAt(index) })),
      })
      const put = (index: number) =>
        ({ kind: 'put', key: Buffer.from(`key-${index}`), value: valueAt(index) }) as const
      await machine.applyBatch(
        indexes.map((index) => ({ ...at(index), command: put(index) })),
        at(commit),
      )
    },
    takeSnapshot: () => storage.snapshots.write({ index: storage.log.lastIndex, term }, Buffer.from('state')),
    close: () => machine.close().finally(() => storage.close()),
  }
}

/** Returns the directory of a stopped node with entries 16 to 30, a snapshot at index 20, and 30 keys. */
export async function stoppedNode(options?: NodeOptions): Promise<string> {
  const { directory, storage, add, takeSnapshot, close } = await startNode(options)
  await add(20)
  await takeSnapshot()
  await add(10)
  storage.log.purge({ index: 15, term })
  await close()
  return directory
}

/** Flips one bit in every occurrence of `text` in the files of `directory`. Not recursive. */
export function corruptText(directory: string, text: string): void {
  let flips = 0
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    if (!entry.isFile()) continue
    const bytes = readFileSync(join(directory, entry.name))
    for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1), flips++)
      bytes[at] = (bytes[at] ?? 0) ^ 1
    writeFileSync(join(directory, entry.name), bytes)
  }
  if (flips === 0) throw new Error(`No file in ${directory} contains "${text}"`)
}
