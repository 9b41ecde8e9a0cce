/**
 * Returns the position of the first item for which `isBefore` is false, or the length if there is none. The items
 * for which it is true must all come first. Takes logarithmic time.
 */
export function partitionPoint<T>(items: readonly T[], isBefore: (item: T) => boolean, from = 0): number {
  let low = from
  for (let high = items.length; low < high;) {
    const middle = (low + high) >>> 1
    if (isBefore(items[middle] as T)) low = middle + 1
    else high = middle
  }
  return low
}
