/** Converts between the value names in models and the strings that adapters exchange. Validates replies. */
import { inspect } from 'node:util'
import { compareBytes } from 'holdfast/internal'
import type { Draw } from '../core/draw.ts'
import { largeValueBytes, noiseFor, smallValueBytes, valueSize } from '../core/values.ts'
import { AdapterError } from './adapter-error.ts'
import type { Fields } from './calls.ts'

/** The values that the tests may write. */
export interface ValueOptions {
  /** Whether values are arbitrary bytes, passed as base64. Default: `false`, so they are ASCII text. */
  readonly binaryValues?: boolean
  /** The size of the smallest value. Set it to 1 if the store rejects empty values. Default: 0. */
  readonly minValueBytes?: number
  /** The size of the largest value, at least 100. Default: 10 MiB and a few bytes. */
  readonly maxValueBytes?: number
}

/** Exceeds common limits on a record, such as the 10 MiB above which etcd 3.5.0 cannot read its log. */
const defaultMaxValueBytes = 10 * 2 ** 20 + 17

type Shape = Readonly<Record<string, keyof Fields>>
type Json = Readonly<Record<string, unknown>>

/** Draws a value name. Sizes cluster below sector and page boundaries, leaving room for any record header. */
export function drawValue(draw: Draw, label: string, options: ValueOptions, bulkBytes: number): string {
  const { minValueBytes = 0, maxValueBytes = defaultMaxValueBytes } = options
  const sizes = {
    small: () => smallValueBytes,
    sector: () => draw.backFrom(514, 66),
    page: () => draw.backFrom(4098, 66),
    any: () => draw.between(17, 9000),
    large: () => draw.between(32_768, 140_000),
    empty: () => 0,
  }
  const drawn = draw.isBulk
    ? bulkBytes
    : sizes[draw.weighted({ small: 30, sector: 20, page: 14, any: 14, large: 1, empty: 4 })]()
  const wanted = Math.max(draw.reaches('large value') ? largeValueBytes : drawn, minValueBytes)
  const size = draw.reaches('huge value') ? maxValueBytes : Math.min(wanted, maxValueBytes)
  return size === 0 ? '' : `${label}:${Math.max(16, size)}`
}

/**
 * Most values are their name followed by noise, which a store cannot compress. The others repeat their name or,
 * if they are binary, resemble unwritten space.
 */
function toBytes(name: string, { binaryValues }: ValueOptions): Buffer {
  const bytes = Buffer.alloc(valueSize(name), `${name};`)
  if (bytes.length <= name.length) return bytes
  const filler = [0, 0xff][bytes.length % 7]
  if (!binaryValues && (filler !== undefined || bytes.length <= 16)) return bytes
  if (filler !== undefined) return bytes.fill(filler, name.length + 1)
  const noise = noiseFor(name)
  return bytes.fill(binaryValues ? noise : noise.toString('base64url'), name.length + 1)
}

/** Every recovery reads the same values again. Building them would cost more than the store's own work. */
const built = { values: new Map<string, Buffer>(), bytes: 0 }
const maxBuiltBytes = 2 ** 25

function expectedBytes(name: string, options: ValueOptions): Buffer {
  const key = `${name} ${options.binaryValues}`
  const known = built.values.get(key)
  if (known !== undefined) return known
  if (built.bytes > maxBuiltBytes) Object.assign(built, { values: new Map(), bytes: 0 })
  const bytes = toBytes(name, options)
  built.values.set(key, bytes)
  built.bytes += key.length + bytes.length
  return bytes
}

function identify(text: string, options: ValueOptions): string {
  const bytes = Buffer.from(text, options.binaryValues ? 'base64' : 'utf8')
  const [name = ''] = /^v\d+\.\d+:\d+/.exec(bytes.toString('latin1', 0, 40)) ?? []
  const isIntact = valueSize(name) === bytes.length && compareBytes(expectedBytes(name, options), bytes) === 0
  return isIntact ? name : `${bytes.length} unrecognized bytes`
}

export function encodeParams(shape: Shape, params: Json, options: ValueOptions): Json {
  const encode = (name: string) => toBytes(name, options).toString(options.binaryValues ? 'base64' : 'latin1')
  const present = Object.entries(shape).filter(([field]) => params[field] !== undefined)
  return convertFields(Object.fromEntries(present), params, 'parameters', encode)
}

/** @throws {AdapterError} If a field has the wrong type. Absent and `null` fields count as empty or zero. */
export function decodeReply(method: string, shape: Shape, reply: unknown, options: ValueOptions): Json {
  const fields = convertFields(shape, reply, `reply to ${method}`, (text) => identify(text, options))
  const names = Object.keys(reply as Json)
  if (names.length === 0 || names.some((name) => name in shape)) return fields
  throw new AdapterError(
    `Invalid reply to ${method}: expected the fields ${Object.keys(shape)}, got ${names}`,
  )
}

function convertFields(
  shape: Shape,
  fields: unknown,
  label: string,
  convert: (text: string) => string,
): Json {
  const check = <T>(value: unknown, expected: string, field: string): T => {
    if (value !== null && (Array.isArray(value) ? 'array' : typeof value) === expected) return value as T
    throw new AdapterError(
      `Invalid ${label}: expected ${field} to be of type ${expected}, got ${inspect(value).slice(0, 80)}`,
    )
  }
  const convertField = (type: keyof Fields, value: unknown, field: string): unknown => {
    const text = (item: unknown) => convert(check(item ?? '', 'string', `a value in ${field}`))
    const list = () => check<unknown[]>(value ?? [], 'array', field)
    if (type === 'key') return value
    if (type === 'text') return text(value)
    if (type === 'texts') return list().map(text)
    if (type === 'entries')
      return list().map((entry) =>
        convertFields(entryShape, check(entry, 'object', 'an entry'), label, convert),
      )
    if (type === 'values') return mapValues(check<Json>(value ?? {}, 'object', field), text)
    if (type === 'index' || type === 'index?') return check(value ?? 0, 'number', field)
    return (value ?? null) === null ? null : check(value, type === 'server' ? 'number' : 'object', field)
  }
  const object = check<Json>(fields, 'object', 'it')
  return mapValues(shape, (type, field) => convertField(type, object[field], `"${field}"`))
}

const entryShape: Shape = { index: 'index', term: 'index', data: 'text' }

const mapValues = <T>(object: Readonly<Record<string, T>>, map: (value: T, key: string) => unknown): Json =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [key, map(value, key)]))
