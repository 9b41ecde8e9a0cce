/** Checks that a test runner with many adapters does not collect the processes of all of them. */
import { expect, test } from 'vitest'
import { getMaxJobs } from '../../dist/core/parallel.js'
import { StorageProcess } from '../../dist/recording/storage-process.js'

/** Takes a process for the adapter with the given number, and returns it to the pool. */
function use(adapter: number): StorageProcess {
  const url = new URL(`../stores/planted-file.mjs?bug=none&adapter=${adapter}`, import.meta.url)
  const process = StorageProcess.acquire({ kind: 'key-value', adapterUrl: url.href })
  process.release({ kind: 'finished', hits: [] })
  return process
}

test('only the stores that were used last keep their idle processes', async () => {
  const [busy, abandoned] = [use(0), use(1)]
  for (let adapter = 2; adapter < getMaxJobs() + 5; adapter++) {
    use(adapter)
    expect(use(0)).toBe(busy)
  }
  expect(use(1)).not.toBe(abandoned)
  expect(await abandoned.exited).toMatchObject({ cause: 'kill' })
})
