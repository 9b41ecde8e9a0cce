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
  [name: string]: Json
  [textForm]?: (separator: string) => string
}

type Decoded = { readonly data?: Json; readonly decodeError?: string }

/** Formats an object in a way of its own. It is a symbol, because user data can have any name. */
const textForm: unique symbol = Symbol('textForm')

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
  const item = report as Item
  const fields: JsonObject = {}
  for (const name in item)
    if (name !== 'data' && name !== 'decoder' && item[name] !== undefined)
      fields[name] = toJson(item[name], decode)
  const { data } = item
  if (data === undefined) return fields
  fields['bytes'] = data.length
  return withPayload(fields, data, decodePayload(item, data, decode ?? item.decoder))
}

/** `dump` calls this for each item, so it avoids spreads, which V8 makes slow if other fields follow. */
function withPayload(head: JsonObject, bytes: Uint8Array, { data, decodeError }: Decoded): Json {
  const { base64, text } = encodeBytes(bytes)
  const json = Object.assign({} as JsonObject, head)
  json['base64'] = base64
  if (data !== undefined) json['data'] = data
  else if (text !== undefined) json['text'] = text
  if (decodeError !== undefined) json['decodeError'] = head['decodeError'] = decodeError
  return withTextForm(json, (separator) => {
    const shown = data === undefined ? formatBytes(bytes, text) : formatNested(data)
    return `${formatObject(head, separator)}${separator}data ${shown}`
  })
}

function decodePayload(item: Item, bytes: Uint8Array, decode: Decoder | undefined): Decoded {
  if (decode === undefined || bytes.length > maxReadableBytes) return {}
  const { data, decoder, ...context } = item
  try {
    // A decoder owns its input, and may change it.
    return { data: valueToJson(decode(new Uint8Array(bytes), context)) }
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
  const base64 = bytes.toString('base64')
  return isPrintable ? { base64, text } : { base64 }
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
  json[textForm] = format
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
  const fields = value as JsonObject
  return fields[textForm]?.(separator) ?? formatObject(fields, separator)
}

function formatObject(fields: JsonObject, separator: string): string {
  let text = ''
  for (const name in fields) {
    const child = fields[name]
    text += `${text && separator}${formatFieldName(name)} ${typeof child === 'object' ? formatNested(child) : child}`
  }
  return text
}

/** Like `JSON.stringify`, apart from the objects that have a text form. */
function formatNested(value: Json): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  if (Array.isArray(value)) return `[${value.map(formatNested)}]`
  const format = (value as JsonObject)[textForm]
  return (
    format?.(', ') ??
    `{${Object.entries(value).map(([name, child]) => `${JSON.stringify(name)}:${formatNested(child)}`)}}`
  )
}

/** Converts "committedIndex" to "committed index". Leaves quoted metadata keys unchanged. */
function formatFieldName(name: string): string {
  return name.startsWith('"') ? name : name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
}
