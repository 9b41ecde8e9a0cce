/** What was found, first as plain JSON, and that in words if no program reads it. */
import type { CorruptionError } from '../base/index.ts'
import { messageOf } from '../base/index.ts'
import { type Decoder, guess, hexOf, textOf } from './decoder.ts'
import { type Facts, isDefect } from './stores/store.ts'

export type Json = string | number | boolean | null | readonly Json[] | { readonly [name: string]: Json }

/** `data` of an item become what `decode` makes of them, with their length and `base64` beside it. */
export function asJson(value: unknown, decode: Decoder): Json {
  if (value === undefined || value === null) return null
  if (isDefect(value)) {
    const { code, message, file, offset, index } = value as CorruptionError
    return asJson({ error: code, message, file, offset, index }, decode)
  }
  if (value instanceof Uint8Array) return showBytes(value, decode)
  if (typeof value === 'bigint') return `${value}n`
  if (Array.isArray(value) || value instanceof Set) return [...value].map((one) => asJson(one, decode))
  if (typeof value !== 'object') return value as string | number | boolean
  const { data, ...rest } = (value instanceof Map ? Object.fromEntries(value) : value) as Facts
  const facts = Object.entries(data === undefined ? rest : { ...rest, ...decoded(data, rest, decode) })
  return Object.fromEntries(
    facts.filter(([, one]) => one !== undefined).map(([name, one]) => [name, asJson(one, decode)]),
  )
}

/** "  committed index  1203", a fact a line. */
export function factsInWords(facts: Json): string[] {
  const shown = Object.entries(facts ?? {}).map(
    ([name, value]) => [nameInWords(name), inWords(value)] as const,
  )
  const width = Math.max(0, ...shown.map(([name]) => name.length))
  return shown.map(([name, value]) => `  ${name.padEnd(width)}  ${value}`)
}

/** "index 7  term 2  kind command  bytes 5  data x = 1" */
export function inWords(value: Json, separator = ', '): string {
  if (value === null) return 'none'
  if (typeof value !== 'object') return String(value)
  if (Array.isArray(value)) return JSON.stringify(value)
  const { error, message, base64: _, ...facts } = value as Record<string, Json>
  if (error !== undefined) return `unreadable: ${message}`
  return Object.entries(facts)
    .map(([name, one]) => `${nameInWords(name)} ${typeof one === 'object' ? JSON.stringify(one) : one}`)
    .join(separator)
}

function decoded(data: unknown, item: Facts, decode: Decoder): Facts {
  if (!(data instanceof Uint8Array)) return { data }
  const bytes = { bytes: data.length, base64: Buffer.from(data).toString('base64') }
  try {
    return { ...bytes, data: decode(data, item) }
  } catch (error) {
    return { ...bytes, data: `undecodable: ${messageOf(error)}` }
  }
}

/** Of keys and metadata. Few bytes are CBOR by chance, and then no object. */
function showBytes(bytes: Uint8Array, decode: Decoder): Json {
  const guessed = guess(bytes)
  if (typeof guessed === 'object' && guessed !== null) return asJson(guessed, decode)
  try {
    return textOf(bytes)
  } catch {
    return hexOf(bytes)
  }
}

/** "committedIndex" is "committed index". */
function nameInWords(name: string): string {
  return name.startsWith('"') ? name : name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
}
