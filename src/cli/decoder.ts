/** The functions with which `inspect` and `dump` decode a payload. None is ever chosen by looking at the bytes. */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { createCborCodec } from '../base/codec/index.ts'
import { messageOf } from '../base/index.ts'
import { CliUsageError } from './errors.ts'

/** Decodes a payload. `item` holds its context: an entry's index, term and kind, or a value's key. */
export type Decoder = (data: Uint8Array, item: Readonly<Record<string, unknown>>) => unknown

const cbor = createCborCodec<unknown>()

export const decodeCbor: Decoder = (data) => cbor.decode(data)

/** Returns the decoder for the codec name that a store has recorded, unless the codec is the application's own. */
export function decoderFor(codecName: string | undefined): Decoder | undefined {
  return codecName === cbor.name ? decodeCbor : undefined
}

/**
 * Loads the default or `decode` export of the module at `path`, if there is a path.
 *
 * @throws {CliUsageError} If the module fails to load or exports no such function.
 */
export async function loadDecoder(path: string | undefined): Promise<Decoder | undefined> {
  if (path === undefined) return undefined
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
