import { expect, test } from 'vitest'
import { CorruptionError } from '../../src/base/index.ts'
import { formatFields, formatInline, toJson } from '../../src/cli/format.ts'

test('prints user data that has error and message fields', () => {
  const json = toJson({ error: 'HOLDFAST_CORRUPTION', message: 'hello' })
  expect(formatInline(json)).toBe('error HOLDFAST_CORRUPTION, message hello')
})

test('prints an integrity error as unreadable', () => {
  const error = new CorruptionError({ log: 'log', index: 1 }, 'checksum mismatch')
  expect(formatInline(toJson(error))).toBe(`unreadable: ${error.message}`)
  expect(formatFields(toJson({ vote: error }))).toEqual([`  vote  unreadable: ${error.message}`])
})

test('no field of a decoded value has a meaning of its own', () => {
  const value = { data: Buffer.from('a'), base64: 1, at: new Date(0), map: new Map([[1, Number.NaN]]) }
  const item = { data: Buffer.of(255), decoder: () => value }
  expect(formatInline(toJson(item))).toBe(
    'bytes 1, data {"data":"a","base64":1,"at":"1970-01-01T00:00:00.000Z","map":[[1,"NaN"]]}',
  )
})

test('a payload that its decoder refuses is still printed', () => {
  const item = { data: Buffer.from('a'), decoder: () => expect.unreachable('no') }
  expect(JSON.parse(JSON.stringify(toJson(item)))).toEqual({
    bytes: 1,
    base64: 'YQ==',
    text: 'a',
    decodeError: expect.stringContaining('no'),
  })
})

test.each([
  ['changes', (bytes) => bytes.fill(0).length],
  ['transfers', (bytes) => structuredClone(bytes, { transfer: [bytes.buffer] }).length],
])('the stored bytes are printed although a decoder %s them', (_, decoder) => {
  expect(toJson({ data: Uint8Array.of(97), decoder })).toMatchObject({ bytes: 1, base64: 'YQ==', data: 1 })
})

test('the stored bytes are printed as text although a decoder changes them and throws', () => {
  const decoder = (bytes) => expect.unreachable(`${bytes.fill(0)}`)
  expect(formatInline(toJson({ data: Uint8Array.of(255), decoder }))).toMatch(/data 0xff$/)
})
