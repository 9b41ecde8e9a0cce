import { expect, test } from 'vitest'
import { CorruptionError } from '../../src/base/index.ts'
import { autoDecode } from '../../src/cli/decoder.ts'
import { formatFields, formatInline, toJson } from '../../src/cli/format.ts'

test('prints user data that has error and message fields', () => {
  const json = toJson({ error: 'HOLDFAST_CORRUPTION', message: 'hello' }, autoDecode)
  expect(formatInline(json)).toBe('error HOLDFAST_CORRUPTION, message hello')
})

test('prints an integrity error as unreadable', () => {
  const error = new CorruptionError({ log: 'log', index: 1 }, 'checksum mismatch')
  expect(formatInline(toJson(error, autoDecode))).toBe(`unreadable: ${error.message}`)
  expect(formatFields(toJson({ vote: error }, autoDecode))).toEqual([`  vote  unreadable: ${error.message}`])
})
