/**
 * Converts reports to JSON, and formats that JSON as text.
 *
 * Stored bytes always appear whole, as `base64`. Whatever else is shown of them is an aid to the reader: `text` if
 * they are printable UTF-8, or `data` if their codec is known.
 */
import { isUtf8 } from 'node:buffer'
import type { CorruptionError } from '../base/index.ts'
import { HoldfastError, messageOf } from '../base/index.ts'
import type { Decoder } from './decoder.ts'
import type { Item, ReportFields } from './stores/store.ts'

type Json = string | number | boolean | null | readonly Json[] | JsonObject
interface JsonObject {
  readonly [name: string]: Json
}

type Decoded = { readonly data?: Json; readonly decodeError?: string }

/** The objects that are formatted in a way of their own. Tracked by identity, because user data can have any shape. */
const textForms = new WeakMap<object, (separator: string) => string>()

/**
 * A larger payload is shown without `text` or `data`, which could make its line exceed the maximum length of
 * a string.
 */
const maxReadableBytes = 16 * 1024 * 1024
const previewBytes = 32

/**
 * Converts a report to JSON. The payload of an {@link Item} gains the fields `bytes` and `base64`.
 *
 * @param decode The user's decoder, which takes the place of each item's own.
 */
export function toJson(report: unknown, decode?: Decoder): Json {
  if (report instanceof HoldfastError) {
    const { code, message, file, offset, index } = report as CorruptionError
    const json = toJson({ error: code, message, file, offset, index }) as JsonObject
    return withTextForm(json, () => `unreadable: ${message}`)
  }
  if (Array.isArray(report)) return report.map((child) => toJson(child, decode))
  if (typeof report !== 'object' || report === null || report instanceof Uint8Array)
    return valueToJson(report)
  const { data, decoder, ...context } = report as Item
  const fields = Object.fromEntries(
    definedFields(context).map(([name, child]) => [name, toJson(child, decode)]),
  )
  return data === undefined ? fields : withPayload(fields, data, context, decode ?? decoder)
}

function withPayload(
  fields: JsonObject,
  data: Uint8Array,
  context: ReportFields,
  decode: Decoder | undefined,
): Json {
  const { base64, text } = encodeBytes(data)
  const decoded: Decoded =
    decode && data.length <= maxReadableBytes ? tryDecode(() => decode(data, context)) : {}
  const head = { ...fields, bytes: data.length }
  const json = {
    ...head,
    base64,
    ...(text !== undefined && decoded.data === undefined && { text }),
    ...decoded,
  }
  return withTextForm(json, (separator) => {
    const shown = decoded.data === undefined ? formatBytes(data, text) : formatNested(decoded.data)
    return formatObject({ ...head, ...decoded, data: shown }, separator)
  })
}

function tryDecode(decode: () => unknown): Decoded {
  try {
    return { data: valueToJson(decode()) }
  } catch (error) {
    return { decodeError: messageOf(error) }
  }
}

/** Converts a stored or decoded value, in which no field has a meaning of its own. */
function valueToJson(value: unknown): Json {
  if (value === undefined || value === null) return null
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value === 'number') return Number.isFinite(value) ? value : String(value)
  if (typeof value === 'string' || typeof value === 'boolean') return value
  if (value instanceof Uint8Array) {
    const json = encodeBytes(value)
    return withTextForm(json, () => formatBytes(value, json.text))
  }
  if (value instanceof Date) return value.toJSON()
  // A map becomes a list of pairs, because its keys can be of any type.
  if (Array.isArray(value) || value instanceof Set || value instanceof Map)
    return Array.from(value, valueToJson)
  return Object.fromEntries(definedFields(value).map(([name, child]) => [name, valueToJson(child)]))
}

function encodeBytes({ buffer, byteOffset, length }: Uint8Array): { base64: string; text?: string } {
  const bytes = Buffer.from(buffer, byteOffset, length)
  const text = length <= maxReadableBytes && isUtf8(bytes) ? bytes.toString() : undefined
  const isPrintable = text !== undefined && !/[^\P{C}\n\t]/u.test(text)
  return { base64: bytes.toString('base64'), ...(isPrintable && { text }) }
}

function formatBytes(bytes: Uint8Array, text: string | undefined): string {
  if (text !== undefined) return JSON.stringify(text)
  const preview = Buffer.from(bytes.subarray(0, previewBytes)).toString('hex')
  return bytes.length > previewBytes ? `0x${preview}... (${bytes.length} bytes)` : `0x${preview}`
}

function definedFields(object: object): [string, unknown][] {
  return Object.entries(object).filter(([, child]) => child !== undefined)
}

function withTextForm(json: JsonObject, format: (separator: string) => string): Json {
  textForms.set(json, format)
  return json
}

/** Formats one aligned line per field, such as "  committed index  1203". */
export function formatFields(fields: Json): string[] {
  const rows = Object.entries(fields ?? {}).map(
    ([name, value]) => [formatFieldName(name), formatInline(value)] as const,
  )
  const width = Math.max(0, ...rows.map(([name]) => name.length))
  return rows.map(([name, value]) => `  ${name.padEnd(width)}  ${value}`)
}

/** Formats the position of a node or a backup, such as "position: next index 7; decided index 5". */
export function formatPosition(position: ReportFields): string {
  const fields = definedFields(position).map(
    ([name, value]) => `${formatFieldName(name)} ${formatInline(toJson(value))}`,
  )
  return `position: ${fields.join('; ')}`
}

/** Formats a value on one line, such as "index 7, term 2, kind command". */
export function formatInline(value: Json, separator = ', '): string {
  if (value === null) return 'none'
  if (typeof value !== 'object') return String(value)
  if (Array.isArray(value)) return formatNested(value)
  return textForms.get(value)?.(separator) ?? formatObject(value as JsonObject, separator)
}

function formatObject(fields: JsonObject, separator: string): string {
  return Object.entries(fields)
    .map(
      ([name, child]) =>
        `${formatFieldName(name)} ${typeof child === 'object' ? formatNested(child) : child}`,
    )
    .join(separator)
}

/** Like `JSON.stringify`, apart from the objects that have a text form. */
function formatNested(value: Json): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  if (Array.isArray(value)) return `[${value.map(formatNested)}]`
  const format = textForms.get(value)
  return (
    format?.(', ') ??
    `{${Object.entries(value).map(([name, child]) => `${JSON.stringify(name)}:${formatNested(child)}`)}}`
  )
}

/** Converts "committedIndex" to "committed index". Leaves quoted metadata keys unchanged. */
function formatFieldName(name: string): string {
  return name.startsWith('"') ? name : name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
}
