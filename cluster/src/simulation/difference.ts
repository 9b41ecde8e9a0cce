/** Deep comparison of results and states that may change after they were captured. */
import { inspect, types } from 'node:util'

/** The leaves of a value by their paths. Ignores stack traces and the order of keys, maps and sets. */
export type Leaves = ReadonlyMap<string, string>

const maxDifferences = 5
const excerptLength = 60

/** Captures `value`. Its paths start with `name`. */
export function toLeaves(name: string, value: unknown): Leaves {
  const leaves = new Map<string, string>()
  const visit = (path: string, node: unknown, ancestors: readonly unknown[]): void => {
    if (ancestors.includes(node)) return void leaves.set(path, '[Circular]')
    const [text, children = []] = expand(node)
    leaves.set(path, text)
    for (const [key, child] of children) visit(path + key, child, [...ancestors, node])
  }
  visit(name, value, [])
  return leaves
}

function expand(value: unknown): [text: string, children?: (readonly [string, unknown])[]] {
  if (typeof value !== 'object' || value === null) return [toText(value)]
  if (types.isUint8Array(value)) return [`bytes ${toText(Buffer.from(value).toString('latin1'))}`]
  if (Array.isArray(value)) return ['an array', Array.from(value, (item, index) => [`[${index}]`, item])]
  if (types.isMap(value)) return ['a Map', [...value].map(([key, item]) => [`.get(${toText(key)})`, item])]
  if (types.isSet(value)) return ['a Set', [...value].map((item) => [`.has(${toText(item)})`, true])]
  const properties = Object.entries(value).map(([key, item]) => [`.${key}`, item] as const)
  if (value instanceof Error)
    return [`${value.name}: ${value.message}`, [...properties, ['.cause', value.cause]]]
  const kind = Object.getPrototypeOf(value)?.constructor?.name ?? 'Object'
  return properties.length > 0 || kind === 'Object' ? [`an instance of ${kind}`, properties] : [toText(value)]
}

function toText(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value)
  return inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null, sorted: true })
}

/** Describes the first differences, one per line. Returns `undefined` if there are none. */
export function formatDifference(expected: Leaves, actual: Leaves): string | undefined {
  const paths = [...new Set([...expected.keys(), ...actual.keys()])].filter(
    (path) => expected.get(path) !== actual.get(path),
  )
  if (paths.length === 0) return undefined
  const lines = paths.slice(0, maxDifferences).map((path) => {
    const [left = 'nothing', right = 'nothing'] = [expected.get(path), actual.get(path)]
    return `  ${path}: expected ${excerpt(left, right)}, got ${excerpt(right, left)}`
  })
  if (paths.length > maxDifferences) lines.push(`  and ${paths.length - maxDifferences} more`)
  return lines.join('\n')
}

/** Shortens `text` to the part in which it first differs from `other`. */
function excerpt(text: string, other: string): string {
  let common = 0
  while (common < text.length && text[common] === other[common]) common += 1
  const from = Math.max(0, common - excerptLength / 2)
  const to = from + excerptLength
  return `${from > 0 ? '...' : ''}${text.slice(from, to)}${to < text.length ? '...' : ''}`
}
