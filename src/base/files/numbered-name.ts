/** Formats a name such as `segment-0000000007`. */
export function numberedName(prefix: string, number: number): string {
  return `${prefix}-${String(number).padStart(10, '0')}`
}

/**
 * Returns the numbers of the names that {@link numberedName} could have produced, in ascending order. Similar
 * names, such as `value-0000000001.bak`, belong to the operator and must never be counted or deleted.
 */
export function parseNumberedNames(prefix: string, names: readonly string[]): number[] {
  const numbers = names.flatMap((name) => {
    const number = Number(name.slice(prefix.length + 1))
    return Number.isSafeInteger(number) && number > 0 && name === numberedName(prefix, number) ? [number] : []
  })
  return numbers.sort((a, b) => a - b)
}
