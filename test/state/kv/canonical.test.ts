/** Tests the canonical stream, including invalid streams made of individually valid blocks. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { initialAppliedState, keyToString, type Row } from '../../../src/state/kv/commands/values.ts'
import { readState } from '../../../src/state/kv/snapshot/decode-state.ts'
import { encodeState } from '../../../src/state/kv/snapshot/encode-state.ts'
import { MemoryReader } from './memory-state-disk.ts'

function createState(names: readonly string[], valueBytes: number): MemoryReader {
  const rows = names.map((name): [string, Row] => {
    const key = Buffer.from(name)
    return [
      keyToString(key),
      { key, value: Buffer.alloc(valueBytes, name), createRevision: 1, modRevision: 1, expireAt: undefined },
    ]
  })
  return new MemoryReader(initialAppliedState, new Map(rows))
}

/** Returns a header, three blocks of one row each, and a footer. */
async function encodeChunks(): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = []
  for await (const chunk of encodeState('state', createState(['a', 'b', 'c'], 700_000)))
    chunks.push(Buffer.from(chunk))
  return chunks
}

/** Returns the key and value length of each row. */
async function decode(input: Iterable<Uint8Array | undefined>): Promise<string[]> {
  const chunks = async function* () {
    for (const chunk of input) if (chunk !== undefined) yield chunk
  }
  const found: string[] = []
  await readState('state', chunks(), {
    add: (rows) => void found.push(...rows.map(({ key, value }) => `${key} ${value.length}`)),
  })
  return found
}

test('encodes a header, row blocks and a footer', async () => {
  expect(await encodeChunks()).toHaveLength(5)
  expect(await decode(await encodeChunks())).toHaveLength(3)
})

test('detects a missing block at the footer', async () => {
  const [header, a, , c, footer] = await encodeChunks()
  await expect(decode([header, a, c, footer])).rejects.toThrow(/footer/)
})

test('detects reordered and duplicated blocks before the footer', async () => {
  const [header, a, b, c, footer] = await encodeChunks()
  await expect(decode([header, b, a, c, footer])).rejects.toThrow(/out of order/)
  await expect(decode([header, a, a, b, c, footer])).rejects.toThrow(/out of order/)
})

test('reports a missing footer as incomplete and trailing data as corrupt', async () => {
  const [header, a, b, c, footer] = await encodeChunks()
  await expect(decode([header, a, b, c])).rejects.toMatchObject({ kind: 'incomplete' })
  await expect(decode([header, a, b, c, footer, a])).rejects.toMatchObject({ kind: 'corrupt' })
})

test('distinguishes a newer format version from corruption', async () => {
  const [header = new Uint8Array(), ...rest] = await encodeChunks()
  header[7] = 9
  await expect(decode([header, ...rest])).rejects.toMatchObject({
    code: 'HOLDFAST_FORMAT_VERSION',
    found: 9,
    supported: 3,
  })
})

test('reuses one buffer for all row blocks', async () => {
  const state = createState(['a', 'b', 'c', 'd'], 700_000)
  const buffers = new Set<ArrayBufferLike>()
  for await (const { buffer, length } of encodeState('state', state)) if (length > 1000) buffers.add(buffer)
  expect(buffers.size).toBe(1)
})

test('decodes unaligned chunks that share one buffer', async () => {
  const stream = Buffer.concat(await encodeChunks())
  const buffer = Buffer.alloc(3_000)
  const chunks = function* () {
    for (let from = 0; from < stream.length; from += buffer.length) {
      buffer.fill(0xff)
      yield buffer.subarray(0, stream.copy(buffer, 0, from, from + buffer.length))
    }
  }
  expect(await decode(chunks())).toEqual(['a 700000', 'b 700000', 'c 700000'])
})

test('lets the event loop run while encoding one block of many small rows', async () => {
  const names = Array.from({ length: 500 }, (_, number) => `key ${number}`)
  let now = 0
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => (now += 1000))
  let turns = 0
  let pending = setImmediate(function count() {
    turns += 1
    pending = setImmediate(count)
  })
  onTestFinished(() => {
    clock.mockRestore()
    clearImmediate(pending)
  })
  const chunks: Uint8Array[] = []
  for await (const chunk of encodeState('state', createState(names, 1))) chunks.push(Buffer.from(chunk))
  expect(turns).toBeGreaterThanOrEqual(names.length / 50)
  expect(await decode(chunks)).toHaveLength(names.length)
})
