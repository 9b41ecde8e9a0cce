import { expect } from 'vitest'
import type { KeyValueEntry } from '../../src/api/cluster.ts'
import { engineTest } from '../engines/engine-test.ts'
import { createCluster } from './key-value-cluster.ts'

/** Checks that `bytes` fill their buffer, and transfers that buffer. */
function giveAway(bytes: Buffer | undefined): string {
  const text = `${bytes}`
  expect(bytes?.buffer.byteLength).toBe(bytes?.length)
  structuredClone(bytes, { transfer: [bytes?.buffer as ArrayBuffer] })
  return text
}

const take = (entry: KeyValueEntry | undefined): string => `${giveAway(entry?.key)}=${giveAway(entry?.value)}`

for (const backend of ['file', 'lmdb'] as const)
  engineTest(`each key, value and result of a ${backend} store belongs to its caller`, async () => {
    const kv = await createCluster([1], { backend }).open()
    const put = (key: string) => kv.put(key, key.toUpperCase(), { idempotencyKey: key })
    const [result] = await Promise.all(['a', 'b', 'c'].map(put))
    Object.assign(result as object, { ok: false })
    expect(await put('a')).toMatchObject({ ok: true })

    const watches = [kv.watch(), kv.watch()]
    for (const watch of watches) {
      const { value: reset } = await watch.next()
      expect(reset?.kind === 'reset' && reset.entries.map(take)).toEqual(['a=A', 'b=B', 'c=C'])
    }
    await put('d')
    for (const watch of watches) expect(take((await watch.next()).value as KeyValueEntry)).toBe('d=D')
    for (const reverse of [false, true]) {
      const { entries, next } = await kv.scan({ gte: 'b', limit: 2, reverse })
      expect([...entries.map(take), giveAway(next)]).toEqual(
        reverse ? ['d=D', 'c=C', 'c'] : ['b=B', 'c=C', 'd'],
      )
    }
    for (const key of 'add') expect(take(await kv.get(key))).toBe(`${key}=${key.toUpperCase()}`)
  })
