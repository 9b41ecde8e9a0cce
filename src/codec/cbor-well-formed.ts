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
  // The number of items remaining at each nesting level.
  const stack: number[] = [1]
  let offset = 0
  /** The tag that applies to the next item. */
  let tag: number | undefined
  while (stack.length > 0) {
    const remaining = stack[stack.length - 1] ?? 0
    if (remaining === 0) {
      stack.pop()
      continue
    }
    stack[stack.length - 1] = remaining - 1

    const header = readItemHeader(bytes, offset)
    if (typeof header === 'string') return header
    const { major, argument, headerBytes } = header
    const error = findTagError(tag, header, offset)
    if (error !== undefined) return error
    tag = major === majorTypes.tag ? argument : undefined
    offset += headerBytes
    const left = bytes.length - offset
    if (major === majorTypes.bytes || major === majorTypes.text) {
      if (argument > left)
        return `string at byte ${offset} declares ${argument} bytes, but only ${left} remain`
      if (major === majorTypes.text && !isUtf8(bytes.subarray(offset, offset + argument)))
        return `text at byte ${offset} is not valid UTF-8`
      if (major === majorTypes.text && argument >= 3 && startsWithBom(bytes, offset))
        bomTexts?.push({ header: offset - headerBytes, start: offset, end: offset + argument })
      offset += argument
    } else if (major === majorTypes.array || major === majorTypes.map) {
      const items = major === majorTypes.map ? argument * 2 : argument
      if (items > left)
        return `collection at byte ${offset} declares ${items} items, but only ${left} bytes remain`
      stack.push(items)
    } else if (major === majorTypes.tag) {
      stack.push(1)
    }
    // The first stack entry represents the top-level value and does not count as nesting.
    if (stack.length > cborLimits.depth + 1) return `nesting deeper than ${cborLimits.depth}`
  }
  return offset === bytes.length ? undefined : `${bytes.length - offset} trailing bytes after the value`
}

function startsWithBom(bytes: Uint8Array, offset: number): boolean {
  return bytes[offset] === 0xef && bytes[offset + 1] === 0xbb && bytes[offset + 2] === 0xbf
}

interface ItemHeader {
  readonly major: number
  readonly argument: number
  readonly headerBytes: number
}

function findTagError(
  tag: number | undefined,
  { major, argument }: ItemHeader,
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

function readItemHeader(bytes: Uint8Array, offset: number): ItemHeader | string {
  const initial = bytes[offset]
  if (initial === undefined) return `unexpected end of input after ${offset} bytes`
  const major = initial >> 5
  const info = initial & 0x1f
  if (major === majorTypes.simple && !simpleValues.includes(info))
    return `unsupported item header at byte ${offset}`
  if (info < 24) return { major, argument: info, headerBytes: 1 }
  // 28 to 30 are reserved. 31 starts or ends an indefinite-length item, which the encoder never produces.
  if (info > 27) return `unsupported item header at byte ${offset}`
  const argumentBytes = 1 << (info - 24)
  if (offset + 1 + argumentBytes > bytes.length) return `truncated item header at byte ${offset}`
  return { major, argument: readArgument(bytes, offset + 1, argumentBytes), headerBytes: 1 + argumentBytes }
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
