/** Tests the canonical stream, including invalid streams made of individually valid blocks. */
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { decodeState } from '../../src/kv/canonical/decode-state.ts'
import { encodeState, encodeStateAsync } from '../../src/kv/canonical/encode-state.ts'
import { emptyMetadata, keyToString, type Row } from '../../src/kv/core/values.ts'
import { copyChunks } from './copy-chunks.ts'
import { MemoryReader } from './memory-state-disk.ts'

const format = { clusterId: '', isTtlEnabled: true }

function createState(names: readonly string[], valueBytes: number): MemoryReader {
  const rows = names.map((name): [string, Row] => {
    const key = Buffer.from(name)
    return [
      keyToString(key),
      { key, value: Buffer.alloc(valueBytes, name), createIndex: 1, modIndex: 1, expireAt: undefined },
    ]
  })
  return new MemoryReader(emptyMetadata, new Map(rows))
}

/** Returns a header, three blocks of one row each, and a footer. */
function encodeChunks(): Uint8Array[] {
  return copyChunks(encodeState(createState(['a', 'b', 'c'], 700_000), format)).filter(
    ({ length }) => length > 0,
  )
}

async function decode(input: readonly (Uint8Array | undefined)[]): Promise<number> {
  const chunks = async function* () {
    for (const chunk of input) if (chunk !== undefined) yield chunk
  }
  let rows = 0
  for await (const section of decodeState(chunks())) if (section.kind === 'rows') rows += section.rows.length
  return rows
}

test('encodes a header, row blocks and a footer', async () => {
  expect(encodeChunks()).toHaveLength(5)
  expect(await decode(encodeChunks())).toBe(3)
})

test('detects a missing block at the footer', async () => {
  const [header, a, , c, footer] = encodeChunks()
  await expect(decode([header, a, c, footer])).rejects.toThrow(/footer/)
})

test('detects reordered and duplicated blocks before the footer', async () => {
  const [header, a, b, c, footer] = encodeChunks()
  await expect(decode([header, b, a, c, footer])).rejects.toThrow(/out of order/)
  await expect(decode([header, a, a, b, c, footer])).rejects.toThrow(/out of order/)
})

test('reports a missing footer as incomplete and trailing data as corrupt', async () => {
  const [header, a, b, c, footer] = encodeChunks()
  await expect(decode([header, a, b, c])).rejects.toMatchObject({ kind: 'incomplete' })
  await expect(decode([header, a, b, c, footer, a])).rejects.toMatchObject({ kind: 'corrupt' })
})

test('distinguishes a newer format version from corruption', async () => {
  const [header = new Uint8Array(), ...rest] = encodeChunks()
  header[7] = 2
  await expect(decode([header, ...rest])).rejects.toMatchObject({ kind: 'version' })
})

test('reuses one buffer for all row blocks', async () => {
  const state = createState(['a', 'b', 'c', 'd'], 700_000)
  const buffers = new Set<ArrayBufferLike>()
  for await (const { buffer, length } of encodeStateAsync(state, format))
    if (length > 1000) buffers.add(buffer)
  expect(buffers.size).toBe(1)
})

test('decodes unaligned chunks that share one buffer', async () => {
  const stream = Buffer.concat(encodeChunks())
  const buffer = Buffer.alloc(3_000)
  const chunks = async function* () {
    for (let from = 0; from < stream.length; from += buffer.length) {
      buffer.fill(0xff)
      yield buffer.subarray(0, stream.copy(buffer, 0, from, from + buffer.length))
    }
  }
  const values: string[] = []
  for await (const section of decodeState(chunks())) {
    if (section.kind === 'rows')
      for (const { key, value } of section.rows) values.push(`${key} ${value.length}`)
  }
  expect(values).toEqual(['a 700000', 'b 700000', 'c 700000'])
})

test('yields empty chunks regularly while encoding many small rows', () => {
  const names = Array.from({ length: 2_000 }, (_, number) => `key ${String(number).padStart(4, '0')}`)
  const emptyChunks = [...encodeState(createState(names, 1), format)].filter(({ length }) => length === 0)
  expect(emptyChunks.length).toBeGreaterThanOrEqual(names.length / 50)
})

test('encodeStateAsync() produces the same stream without empty chunks', async () => {
  const state = createState(['a', 'b', 'c'], 700_000)
  const found: Uint8Array[] = []
  for await (const chunk of encodeStateAsync(state, format)) found.push(new Uint8Array(chunk))
  // Compare checksums, because comparing the arrays element by element takes seconds.
  expect(found.map((chunk) => crc32(chunk))).toEqual(encodeChunks().map((chunk) => crc32(chunk)))
})
