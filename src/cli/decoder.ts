/** What the bytes of entries, members and values mean: by a module of the user's, or by a guess. */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { messageOf } from '../base/index.ts'
import { createCborCodec } from '../codec/index.ts'
import { decodeCommand } from '../kv/index.ts'
import type { Facts } from './stores/store.ts'
import { UsageError } from './usage-error.ts'

/** `item` is what else is known: an entry's index, term and kind, or a value's key. */
export type Decoder = (data: Uint8Array, item: Facts) => unknown

const cbor = createCborCodec<unknown>()
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const previewBytes = 32

/** The function that the module at `path` exports, as its default or as `decode`. @throws {UsageError} there is none */
export async function loadDecoder(path: string | undefined): Promise<Decoder> {
  if (path === undefined) return guess
  try {
    const module = (await import(pathToFileURL(resolve(path)).href)) as Record<string, unknown>
    const decode = module['default'] ?? module['decode']
    if (typeof decode === 'function') return decode as Decoder
  } catch (error) {
    throw new UsageError(`Cannot load the decoder ${path}: ${messageOf(error)}`)
  }
  throw new UsageError(`The decoder ${path} exports no function: export default (data, item) => ...`)
}

/** A command of the state machine, CBOR, text, or else hexadecimal digits. */
export function guess(data: Uint8Array): unknown {
  for (const decode of [decodeCommand, (bytes: Uint8Array) => cbor.decode(bytes), textOf]) {
    try {
      return decode(data)
    } catch {
      // Then it is something else.
    }
  }
  return hexOf(data)
}

/** @throws when it is no text that can be shown */
export function textOf(data: Uint8Array): string {
  const text = utf8.decode(data)
  if (/[^\P{C}\n\t]/u.test(text)) throw new Error('it has control characters')
  return text
}

export function hexOf(data: Uint8Array): string {
  const shown = Buffer.from(data.subarray(0, previewBytes)).toString('hex')
  return data.length > previewBytes ? `0x${shown}... (${data.length} bytes)` : `0x${shown}`
}
