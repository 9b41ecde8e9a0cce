/** Copies the result of a command, so that neither its callers nor the machine can change it for the others. */

/**
 * Copies bytes, dates, arrays, maps, sets and plain objects, to any depth. Unlike `structuredClone`, it keeps a
 * `Buffer` a `Buffer`, and leaves out the memory around a view. An instance of any other class is returned as it is,
 * because a copy would lack its private state.
 *
 * @param copies The copy of each object that has been visited, because a result may be cyclic.
 */
export function copyResult(value: unknown, copies?: Map<object, unknown>): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Buffer.isBuffer(value)) return Buffer.from(new Uint8Array(value).buffer)
  if (value instanceof DataView)
    return new DataView(value.buffer.slice(value.byteOffset, value.byteOffset + value.byteLength))
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return (value as Uint8Array).slice()
  const visited = copies ?? new Map<object, unknown>()
  if (visited.has(value)) return visited.get(value)
  const copy = (item: unknown): unknown => copyResult(item, visited)
  const remember = <T>(target: T): T => {
    visited.set(value, target)
    return target
  }
  const prototype = Object.getPrototypeOf(value)
  switch (prototype) {
    case Date.prototype:
      return new Date(value as Date)
    case Map.prototype: {
      const map = remember(new Map())
      for (const [key, item] of value as Map<unknown, unknown>) map.set(copy(key), copy(item))
      return map
    }
    case Set.prototype: {
      const set = remember(new Set())
      for (const item of value as Set<unknown>) set.add(copy(item))
      return set
    }
    case Array.prototype: {
      const array = remember<unknown[]>([])
      for (const item of value as unknown[]) array.push(copy(item))
      return array
    }
    case Object.prototype:
    case null: {
      const fields = remember<Record<string, unknown>>(
        prototype === null ? Object.assign(Object.create(null), value) : { ...value },
      )
      for (const name of Object.keys(fields)) fields[name] = copy(fields[name])
      return fields
    }
    default:
      return value
  }
}
