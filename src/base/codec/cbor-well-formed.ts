/**
 * Validation before decoding. Checks that the input is exactly one well-formed value (RFC 8949, section 5.3.1
 * and appendix C) in the subset of CBOR that the encoder produces.
 *
 * The decoder is unsafe on untrusted input: it allocates arrays of any declared length, recurses without
 * limit, and supports tags that define record readers, repeat parts of the input or refer past its end.
 */
import { isUtf8 } from 'node:buffer'
import { cborLimits } from './cbor-limits.ts'
import { readU32, readU64 } from './integers.ts'

const majorTypes = {
  unsigned: 0,
  negative: 1,
  bytes: 2,
  text: 3,
  array: 4,
  map: 5,
  tag: 6,
  simple: 7,
} as const

/** The supported tags, each with the major types allowed as its content. */
const tagContentTypes: ReadonlyMap<number, readonly number[]> = new Map([
  [1, [majorTypes.unsigned, majorTypes.simple]], // Date
  [2, [majorTypes.bytes]], // bigint
  [3, [majorTypes.bytes]], // negative bigint
  [64, [majorTypes.bytes]], // Uint8Array
  [258, [majorTypes.array]], // Set
  [259, [majorTypes.map]], // Map
])
const bigintTags: readonly number[] = [2, 3]
/** `false`, `true`, `null`, `undefined`, and floats of two, four and eight bytes. */
const simpleValues: readonly number[] = [20, 21, 22, 23, 25, 26, 27]

const maxShortTextBytes = 64

/** Byte offsets of a text string: its header, its content, and its end. */
export interface TextItem {
  readonly header: number
  readonly start: number
  readonly end: number
}

/**
 * Validates `bytes` in linear time and returns the first error, if any.
 * @param bomTexts Receives every text string that starts with U+FEFF.
 */
export function findCborError(bytes: Uint8Array, bomTexts?: TextItem[]): string | undefined {
  // Every command passes through this loop on every node, so it allocates nothing for an item.
  /** The number of items remaining at the current nesting level, and at each of the enclosing ones. */
  let remaining = 1
  const enclosing: number[] = []
  let offset = 0
  /** The tag that applies to the next item. */
  let tag: number | undefined
  while (remaining > 0 || enclosing.length > 0) {
    if (remaining === 0) {
      remaining = enclosing.pop() as number
      continue
    }
    remaining -= 1

    const header = offset
    if (header >= bytes.length) return `unexpected end of input after ${header} bytes`
    const major = (bytes[header] as number) >> 5
    const info = (bytes[header] as number) & 0x1f
    // 28 to 30 are reserved. 31 starts or ends an indefinite-length item, which the encoder never produces.
    if (info > 27 || (major === majorTypes.simple && !simpleValues.includes(info)))
      return `unsupported item header at byte ${header}`
    const argumentBytes = info < 24 ? 0 : 1 << (info - 24)
    offset += 1 + argumentBytes
    if (offset > bytes.length) return `truncated item header at byte ${header}`
    const argument = info < 24 ? info : readArgument(bytes, header + 1, argumentBytes)
    if (tag !== undefined || major === majorTypes.tag) {
      const error = findTagError(tag, major, argument, header)
      if (error !== undefined) return error
      tag = major === majorTypes.tag ? argument : undefined
    }

    const left = bytes.length - offset
    if (major === majorTypes.bytes || major === majorTypes.text) {
      if (argument > left)
        return `string at byte ${offset} declares ${argument} bytes, but only ${left} remain`
      if (major === majorTypes.text && !isShortAscii(bytes, offset, argument)) {
        if (!isUtf8(bytes.subarray(offset, offset + argument)))
          return `text at byte ${offset} is not valid UTF-8`
        if (argument >= 3 && startsWithBom(bytes, offset))
          bomTexts?.push({ header, start: offset, end: offset + argument })
      }
      offset += argument
    } else if (major === majorTypes.array || major === majorTypes.map || major === majorTypes.tag) {
      const items = major === majorTypes.tag ? 1 : major === majorTypes.map ? argument * 2 : argument
      if (major !== majorTypes.tag && items > left)
        return `collection at byte ${offset} declares ${items} items, but only ${left} bytes remain`
      if (enclosing.push(remaining) > cborLimits.depth) return `nesting deeper than ${cborLimits.depth}`
      remaining = items
    }
  }
  return offset === bytes.length ? undefined : `${bytes.length - offset} trailing bytes after the value`
}

/** Recognizes most property names, for which a call into Node would cost more than this loop. */
function isShortAscii(bytes: Uint8Array, offset: number, length: number): boolean {
  if (length > maxShortTextBytes) return false
  for (let at = offset; at < offset + length; at++) if ((bytes[at] as number) > 0x7f) return false
  return true
}

function startsWithBom(bytes: Uint8Array, offset: number): boolean {
  return bytes[offset] === 0xef && bytes[offset + 1] === 0xbb && bytes[offset + 2] === 0xbf
}

function findTagError(
  tag: number | undefined,
  major: number,
  argument: number,
  offset: number,
): string | undefined {
  if (major === majorTypes.tag && !tagContentTypes.has(argument))
    return `unsupported tag ${argument} at byte ${offset}`
  if (tag === undefined) return undefined
  if (!tagContentTypes.get(tag)?.includes(major)) return `invalid content for tag ${tag} at byte ${offset}`
  if (bigintTags.includes(tag) && argument > cborLimits.bigintBytes)
    return `bigint of ${argument} bytes at byte ${offset} exceeds the limit of ${cborLimits.bigintBytes}`
  return undefined
}

function readArgument(bytes: Uint8Array, offset: number, argumentBytes: number): number {
  switch (argumentBytes) {
    case 1:
      return bytes[offset] ?? 0
    case 2:
      return (bytes[offset] ?? 0) * 256 + (bytes[offset + 1] ?? 0)
    case 4:
      return readU32(bytes, offset)
    default:
      return readU64(bytes, offset)
  }
}
