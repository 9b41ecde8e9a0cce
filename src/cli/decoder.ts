/** Decodes entries, memberships and values for display, with a user's module or by guessing the format. */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { createCborCodec } from '../base/codec/index.ts'
import { messageOf } from '../base/index.ts'
import { decodeCommand } from '../state/kv/index.ts'
import { CliUsageError } from './errors.ts'
import type { ReportFields } from './stores/store.ts'

/** Decodes a payload. `item` holds its context: an entry's index, term and kind, or a value's key. */
export type Decoder = (data: Uint8Array, item: ReportFields) => unknown

const cbor = createCborCodec<unknown>()
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const previewBytes = 32

/**
 * Loads the default or `decode` export of the module at `path`. Returns {@link autoDecode} without a path.
 *
 * @throws {CliUsageError} If the module fails to load or exports no such function.
 */
export async function loadDecoder(path: string | undefined): Promise<Decoder> {
  if (path === undefined) return autoDecode
  try {
    const module = (await import(pathToFileURL(resolve(path)).href)) as Record<string, unknown>
    const decode = module['default'] ?? module['decode']
    if (typeof decode === 'function') return decode as Decoder
  } catch (error) {
    throw new CliUsageError(`Cannot load the decoder ${path}: ${messageOf(error)}`)
  }
  throw new CliUsageError(
    `The decoder ${path} does not export a function: expected "export default (data, item) => ..."`,
  )
}

/** Decodes `data` as a key-value command, CBOR or text, in that order. Falls back to hexadecimal. */
export function autoDecode(data: Uint8Array): unknown {
  for (const decode of [decodeCommand, (bytes: Uint8Array) => cbor.decode(bytes), decodePrintableText]) {
    try {
      return decode(data)
    } catch {
      // Try the next format.
    }
  }
  return formatHexPreview(data)
}

/** @throws If `data` is not valid UTF-8, or contains control characters other than newline and tab. */
export function decodePrintableText(data: Uint8Array): string {
  const text = utf8.decode(data)
  if (/[^\P{C}\n\t]/u.test(text)) throw new Error('The text contains control characters')
  return text
}

export function formatHexPreview(data: Uint8Array): string {
  const preview = Buffer.from(data.subarray(0, previewBytes)).toString('hex')
  return data.length > previewBytes ? `0x${preview}... (${data.length} bytes)` : `0x${preview}`
}
