/** Value names for hand-written cases. See `core/values.ts`. */

/** Adds the default size of 16 bytes to non-empty names that lack one: `a` becomes `a:16`. */
export const withDefaultSize = (names: readonly string[]): string[] =>
  names.map((name) => (name === '' || name.includes(':') ? name : `${name}:16`))

export const numbered = (count: number): string[] => Array.from({ length: count }, (_, at) => `e${at}`)
