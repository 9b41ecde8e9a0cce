import { expect, test } from 'vitest'
import { readAhead } from '../../src/files/read-ahead.ts'

/** Creates a reader of `count` chunks, each filled with its sequence number. */
function reads(count: number) {
  let started = 0
  const read = async (buffer: Buffer) => {
    if (started === count) return undefined
    started += 1
    return buffer.fill(started)
  }
  return { read, started: () => started }
}

test('keeps the current chunk unchanged while reading the next', async () => {
  const { read, started } = reads(5)
  const found: [number, number][] = []
  for await (const bytes of readAhead(4, read)) found.push([bytes[3] ?? 0, started()])
  expect(found).toEqual([1, 2, 3, 4, 5].map((number) => [number, Math.min(number + 1, 5)]))
})

test('alternates between two buffers', async () => {
  const { read } = reads(5)
  const buffers: Buffer[] = []
  for await (const bytes of readAhead(4, read)) buffers.push(bytes)
  expect(new Set(buffers).size).toBe(2)
  expect(buffers[0]).toBe(buffers[2])
})

test('throws a read error only when the failed chunk is requested', async () => {
  let started = 0
  const found: number[] = []
  const all = async () => {
    for await (const number of readAhead(1, async () => {
      started += 1
      if (started === 3) throw new Error('disk failure')
      return started
    }))
      found.push(number)
  }
  await expect(all()).rejects.toThrow('disk failure')
  expect(found).toEqual([1, 2])
})

test('waits for the read in flight when the consumer stops early', async () => {
  let isReading = false
  const read = async (buffer: Buffer) => {
    isReading = true
    await new Promise((resolve) => setImmediate(resolve))
    isReading = false
    return buffer
  }
  for await (const _ of readAhead(1, read)) break
  expect(isReading).toBe(false)
})
