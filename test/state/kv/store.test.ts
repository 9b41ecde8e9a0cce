/** Behavior that both backends share. The conformance cases cover the semantics of commands. */
import { describe, expect, test } from 'vitest'
import { IdentityMismatchError, InvalidArgumentError } from '../../../src/base/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { backends, fileAdapter, lmdbAdapter, startStore } from './adapters.ts'
import { bytes, nextBatch, put } from './file-state/fixtures.ts'

describe.each(backends)('$name', (adapter) => {
  test('scans a Buffer prefix without modifying it', async () => {
    const machine = await startStore(adapter)
    await machine.execute([put('a/1', ''), put('b', '')])
    const prefix = Buffer.from('a/')
    expect(machine.scan({ prefix, limit: 9 }).items).toHaveLength(1)
    expect(String(prefix)).toBe('a/')
  })

  test('applies and recovers a very large batch and an empty one', async () => {
    const directory = temporaryDirectory()
    const machine = await startStore(adapter, {}, directory)
    const large = put('large', 'v'.repeat(6 * 2 ** 20))
    await machine.execute([large, large, large, ...Array(140_000).fill({ kind: 'noop' })], { time: 1 })
    const through = { index: 9, term: 2, time: 7, revision: 140_003 }
    await machine.applyBatch([], through)
    await machine.flush()
    machine.abort()
    const reopened = await startStore(adapter, {}, directory)
    expect(reopened.applied()).toMatchObject(through)
    expect(reopened.get(bytes('large'))?.modRevision).toBe(3)
  })

  test('hides an expired key from a snapshot after a batch that changed no row', async () => {
    const machine = await startStore(adapter, { collectPerApply: 0 })
    await machine.execute([put('k', 'v', 5)], { time: 0 })
    await machine.flush()
    await applyNext(machine, [], { time: 5 })
    const { at, data } = await machine.snapshot()
    const other = await startStore(adapter)
    await other.restore(data, at)
    expect([other.applied().time, other.get(bytes('k'))]).toEqual([5, undefined])
  })

  test('returns the keys that it collects, oldest first', async () => {
    const machine = await startStore(adapter, { collectPerApply: 0 })
    await machine.execute([put('a', '', 3), put('b', '', 2), put('c', '', 1), put('d', '', 4)], { time: 0 })
    await machine.execute([], { time: 3 })
    expect((await machine.collectExpired(2)).map(String)).toEqual(['c', 'b'])
    expect((await machine.collectExpired(2)).map(String)).toEqual(['a'])
  })

  test('collects expired keys as fast as large batches create them', async () => {
    const machine = await startStore(adapter)
    for (const time of [1, 2, 3])
      await machine.execute(
        Array.from({ length: 200 }, (_, key) => put(`${time} ${key}`, '', 1)),
        { time },
      )
    expect(machine.expiries.mayHaveExpired()).toBe(false)
  })

  test('with TTLs disabled, rejects new ones but applies committed ones', async () => {
    const machine = await startStore(adapter, { isTtlEnabled: false })
    const command = put('k', 'v', 5)
    expect(() => machine.codec.encode(command)).toThrow(/TTLs are disabled/)
    await expect(machine.execute([command])).rejects.toThrow(InvalidArgumentError)
    expect(await machine.applyBatch(...nextBatch(machine.applied(), [command]))).toMatchObject([
      { expireAt: 6 },
    ])
  })

  test('protects the state of a replica from direct writes, other logs and the other backend', async () => {
    const directory = temporaryDirectory()
    await using machine = adapter.create(directory, { create: undefined })
    await machine.disk.open({ storeId: 'one' })
    await expect(machine.execute([])).rejects.toThrow(IdentityMismatchError)
    await expect(machine.reset()).rejects.toThrow(IdentityMismatchError)
    await machine.close()
    await expect(adapter.create(directory).disk.open({ storeId: 'two' })).rejects.toThrow(/another node/)
    const other = adapter === fileAdapter ? lmdbAdapter : fileAdapter
    await expect(other.create(directory).disk.open({ storeId: 'one' })).rejects.toThrow(IdentityMismatchError)
    await using reopened = adapter.create(directory)
    await reopened.disk.open({ storeId: 'one' })
  })

  test('does not let a replica adopt a standalone state', async () => {
    const machine = await startStore(adapter)
    await expect(machine.disk.open({ storeId: 'one' })).rejects.toThrow(/created without a consensus log/)
  })
})
