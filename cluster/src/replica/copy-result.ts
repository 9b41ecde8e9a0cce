/** Copies the result of a command, so that neither its callers nor the machine can change it for the others. */

const instanceDepth = 4

export interface ResultCopy {
  readonly value: unknown
  /** An estimate of the memory that the copy retains. */
  readonly bytes: number
}

/**
 * Copies bytes, dates, arrays, maps, sets and plain objects, to any depth. Unlike `structuredClone`, it keeps a
 * `Buffer` a `Buffer`, and leaves out the memory around a view. An instance of any other class is kept as it is,
 * because a copy would lack its private state.
 *
 * Returns `undefined` if the result is larger than `maxBytes`, is nested too deeply, or has detached memory. It then
 * counts as lost, which must not stop the replica.
 */
export function copyResult(result: unknown, maxBytes: number): ResultCopy | undefined {
  /** The copy of each object that has been visited, because a result may be cyclic. */
  const copies = new Map<object, unknown>()
  let bytes = 0

  function count(value: unknown): void {
    bytes += ownBytesOf(value)
    if (bytes > maxBytes) throw new RangeError('The result is too large')
  }

  /** The depth is limited, because an instance may refer to the whole state, which the copy does not retain. */
  function countFields(value: unknown, depth: number): void {
    if (depth === 0 || typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return
    for (const item of value instanceof Map || value instanceof Set ? value : Object.values(value)) {
      count(item)
      countFields(item, depth - 1)
    }
  }

  function copy(value: unknown): unknown {
    count(value)
    if (typeof value !== 'object' || value === null) return value
    if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return copyMemory(value)
    if (copies.has(value)) return copies.get(value)
    const target = emptyLike(value)
    copies.set(value, target ?? value)
    if (target === undefined) {
      countFields(value, instanceDepth)
      return value
    }
    if (target instanceof Map)
      for (const [key, item] of value as Map<unknown, unknown>) target.set(copy(key), copy(item))
    if (target instanceof Set) for (const item of value as Set<unknown>) target.add(copy(item))
    for (const name of Reflect.ownKeys(value))
      if (Object.prototype.propertyIsEnumerable.call(value, name))
        Object.defineProperty(target, name, {
          value: copy(Reflect.get(value, name)),
          writable: true,
          enumerable: true,
          configurable: true,
        })
    return target
  }

  try {
    return { value: copy(result), bytes }
  } catch {
    return undefined
  }
}

function ownBytesOf(value: unknown): number {
  if (typeof value === 'string') return 2 * value.length
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return value.byteLength
  return typeof value === 'object' && value !== null ? 32 : 8
}

function copyMemory(value: ArrayBufferView | ArrayBuffer): unknown {
  if (Buffer.isBuffer(value)) return Buffer.from(new Uint8Array(value).buffer)
  if (value instanceof DataView)
    return new DataView(value.buffer.slice(value.byteOffset, value.byteOffset + value.byteLength))
  return (value as Uint8Array).slice()
}

/** Returns the start of a copy, without its items, or `undefined` for an instance of another class. */
function emptyLike(value: object): object | undefined {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Date.prototype) return new Date(value as Date)
  if (prototype === Map.prototype) return new Map()
  if (prototype === Set.prototype) return new Set()
  if (prototype === Array.prototype) return new Array((value as unknown[]).length)
  return prototype === Object.prototype || prototype === null ? Object.create(prototype) : undefined
}
