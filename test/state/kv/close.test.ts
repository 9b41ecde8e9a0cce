/** `close()` never hides the loss of a batch that the caller believes to be applied. */
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import type { FailureEvent } from '../../../src/base/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { fileAdapter, lmdbAdapter, startStore } from './adapters.ts'
import { bytes, put } from './file-state/fixtures.ts'

describe.each([
  { adapter: fileAdapter, site: 'state.files.write' },
  { adapter: lmdbAdapter, site: 'state.lmdb.commit.write' },
])('$adapter.name', ({ adapter, site }) => {
  async function withUnflushedBatch(errno: string) {
    const [directory, failpoints] = [fastDirectory(), new FailpointRegistry()]
    const failures: FailureEvent[] = []
    const observer = { onFailure: (event: FailureEvent) => void failures.push(event) }
    const store = await startStore(adapter, { failpoints, observer }, directory)
    failpoints.arm(site, `return(${errno})`)
    await applyNext(store, [put('key', 'value')])
    return { store, directory, failures }
  }

  test('an abort at any moment before the flush rejects an execute as closed', async () => {
    for (let ticks = 0; ticks < 8; ticks++) {
      const store = await startStore(adapter)
      const executing = store.execute([put('key', 'value')])
      for (let tick = 0; tick < ticks; tick++) await undefined
      store.abort()
      await expect(executing).rejects.toMatchObject({ name: 'ClosedError' })
    }
  })

  test('rejects if its flush fails, and closes the store nevertheless', async () => {
    const { store, directory, failures } = await withUnflushedBatch('ENOSPC')
    const failed = { status: 'rejected', reason: { name: 'WriteFailedError', reason: 'no_space' } }
    const outcomes = await Promise.allSettled([
      store.close(),
      store.disk.close(),
      store[Symbol.asyncDispose](),
    ])
    expect(outcomes).toMatchObject([failed, failed, failed])
    await store.close()
    expect([store.state, failures.length]).toEqual(['closed', 1])
    expect((await startStore(adapter, {}, directory)).get(bytes('key'))).toBeUndefined()
  })

  test('rejects if a flush has failed in the background, where no caller saw it', async () => {
    const { store, failures } = await withUnflushedBatch('EIO')
    await expect.poll(() => failures.length, { timeout: 30_000 }).toBe(1)
    await expect(store.close()).rejects.toThrow('poisoned')
  })

  test('does not repeat an error that has poisoned the store', async () => {
    const { store } = await withUnflushedBatch('EIO')
    await expect(store.flush()).rejects.toMatchObject({ inDoubt: true })
    await store.close()
  })
})
