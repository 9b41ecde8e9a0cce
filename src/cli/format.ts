/** Converts results to JSON, and formats that JSON as text. */
import type { CorruptionError } from '../base/index.ts'
import { messageOf } from '../base/index.ts'
import { autoDecode, type Decoder, decodePrintableText, formatHexPreview } from './decoder.ts'
import { isIntegrityError, type ReportFields } from './stores/store.ts'

type Json = string | number | boolean | null | readonly Json[] | { readonly [name: string]: Json }

/**
 * Integrity errors converted by {@link toJson}. Tracked by identity, because user data can have any shape.
 */
const convertedErrors = new WeakSet<object>()

/** Converts `value` to JSON. A binary `data` field is decoded, and gains `bytes` and `base64` siblings. */
export function toJson(value: unknown, decode: Decoder): Json {
  if (value === undefined || value === null) return null
  if (isIntegrityError(value)) {
    const { code, message, file, offset, index } = value as CorruptionError
    const json = toJson({ error: code, message, file, offset, index }, decode)
    convertedErrors.add(json as object)
    return json
  }
  if (value instanceof Uint8Array) return bytesToJson(value, decode)
  if (typeof value === 'bigint') return `${value}n`
  if (Array.isArray(value) || value instanceof Set) return [...value].map((child) => toJson(child, decode))
  if (typeof value !== 'object') return value as string | number | boolean
  const { data, ...rest } = (value instanceof Map ? Object.fromEntries(value) : value) as ReportFields
  const fields = Object.entries(data === undefined ? rest : { ...rest, ...decodePayload(data, rest, decode) })
  return Object.fromEntries(
    fields.filter(([, child]) => child !== undefined).map(([name, child]) => [name, toJson(child, decode)]),
  )
}

/** Formats one aligned line per field, such as "  committed index  1203". */
export function formatFields(fields: Json): string[] {
  const rows = Object.entries(fields ?? {}).map(
    ([name, value]) => [formatFieldName(name), formatInline(value)] as const,
  )
  const width = Math.max(0, ...rows.map(([name]) => name.length))
  return rows.map(([name, value]) => `  ${name.padEnd(width)}  ${value}`)
}

/** Formats a value on one line, such as "index 7, term 2, kind command". */
export function formatInline(value: Json, separator = ', '): string {
  if (value === null) return 'none'
  if (typeof value !== 'object') return String(value)
  if (Array.isArray(value)) return JSON.stringify(value)
  const { base64: _, ...fields } = value as Record<string, Json>
  if (convertedErrors.has(value)) return `unreadable: ${fields['message']}`
  return Object.entries(fields)
    .map(
      ([name, child]) =>
        `${formatFieldName(name)} ${typeof child === 'object' ? JSON.stringify(child) : child}`,
    )
    .join(separator)
}

function decodePayload(data: unknown, item: ReportFields, decode: Decoder): ReportFields {
  if (!(data instanceof Uint8Array)) return { data }
  const bytes = { bytes: data.length, base64: Buffer.from(data).toString('base64') }
  try {
    return { ...bytes, data: decode(data, item) }
  } catch (error) {
    return { ...bytes, data: `undecodable: ${messageOf(error)}` }
  }
}

/**
 * Formats a key or metadata value. Accepts a guessed decoding only if it is an object, because short byte
 * strings are often valid CBOR scalars by accident.
 */
function bytesToJson(bytes: Uint8Array, decode: Decoder): Json {
  const guessed = autoDecode(bytes)
  if (typeof guessed === 'object' && guessed !== null) return toJson(guessed, decode)
  try {
    return decodePrintableText(bytes)
  } catch {
    return formatHexPreview(bytes)
  }
}

/** Converts "committedIndex" to "committed index". Leaves quoted metadata keys unchanged. */
function formatFieldName(name: string): string {
  return name.startsWith('"') ? name : name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
}
