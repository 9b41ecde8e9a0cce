import { MemoryLog } from 'holdfast'
import { failpoints } from 'holdfast/failpoints'
import { MemorySnapshotStore, type RaftSave, RaftStorage } from 'holdfast/raft'
import { expect, test, vi } from 'vitest'
import { LogWriter } from '../src/raft/log-writer.ts'

/** A log writer whose fake clock makes every write appear to take `latencyMs`. */
class WriterFixture {
  latencyMs = 0
  readonly storage = new RaftStorage({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() })
  readonly failed = vi.fn()
  readonly #writer: LogWriter
  #now = 0
  #index = 0

  constructor() {
    const now = (): number => (this.#now += this.latencyMs)
    this.storage.saveSync({ hardState: { currentTerm: 0, votedFor: undefined } })
    this.#writer = new LogWriter({ storage: this.storage, failpoints, now, onFailed: this.failed })
  }

  /** Appends one entry. Resolves when it is durable and the writer is idle. */
  async save({ term = 0, bytes = 0 } = {}): Promise<void> {
    this.#index += 1
    const data = new Uint8Array(bytes)
    await this.#save({ entries: [{ index: this.#index, term, kind: 'command', data }] })
  }

  async commit(): Promise<void> {
    await this.#save({ hardState: { currentTerm: 0, votedFor: undefined, commit: this.#index }, entries: [] })
  }

  async #save(changes: RaftSave<Uint8Array>): Promise<void> {
    await new Promise<void>((resolve) => this.#writer.save(changes, resolve))
    await this.#writer.idle
  }
}

test('save() turns asynchronous after a slow write, and synchronous again after a fast one', async () => {
  const writer = new WriterFixture()
  const saveSync = vi.spyOn(writer.storage, 'saveSync')
  await writer.save()
  expect(saveSync).toHaveBeenCalledTimes(1)
  writer.latencyMs = 2
  await writer.save()
  expect(saveSync).toHaveBeenCalledTimes(2)
  writer.latencyMs = 0
  // A commit index update performs no I/O, so it must not count as a fast write.
  await writer.commit()
  await writer.save()
  expect(saveSync).toHaveBeenCalledTimes(2)
  await writer.save()
  expect(saveSync).toHaveBeenCalledTimes(3)
})

test('save() stores a new commit index with the next entries, however soon they follow', async () => {
  const writer = new WriterFixture()
  for (const index of [1, 2, 3]) {
    await writer.save()
    await writer.commit()
    expect(writer.storage.hardState?.commit ?? 0).toBe(index - 1)
  }
})

test('save() performs a large write asynchronously', async () => {
  const writer = new WriterFixture()
  const saveSync = vi.spyOn(writer.storage, 'saveSync')
  await writer.save({ bytes: 2 ** 20 })
  expect(saveSync).not.toHaveBeenCalled()
})

test('save() completes in order while an asynchronous write is in flight', async () => {
  const writer = new WriterFixture()
  writer.latencyMs = 2
  await writer.save()
  writer.latencyMs = 0
  const done: number[] = []
  await Promise.all([1, 2, 3].map((number) => writer.save().then(() => done.push(number))))
  expect(done).toEqual([1, 2, 3])
  expect(writer.storage.durable.index).toBe(4)
})

test.each([0, 2])(
  'save() reports a failed write and does not call done (latency %i ms)',
  async (latencyMs) => {
    const writer = new WriterFixture()
    writer.latencyMs = latencyMs
    await writer.save()
    const done = vi.fn()
    // The write fails because the entry's term exceeds the current term.
    void writer.save({ term: 7 }).then(done)
    await vi.waitFor(() => expect(writer.failed).toHaveBeenCalled())
    expect(done).not.toHaveBeenCalled()
  },
)
