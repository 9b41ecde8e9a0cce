/**
 * Shrinks a failing input by removing progressively smaller chunks, keeping each removal after which the
 * input still fails (delta debugging, Zeller 1999).
 */
export async function shrinkEvents<T>(
  items: readonly T[],
  stillFails: (items: readonly T[]) => Promise<boolean>,
): Promise<readonly T[]> {
  let smallest = items
  for (let size = Math.ceil(smallest.length / 2); size > 0; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let from = 0; from < smallest.length; ) {
      const candidate = [...smallest.slice(0, from), ...smallest.slice(from + size)]
      if (await stillFails(candidate)) smallest = candidate
      else from += size
    }
  }
  return smallest
}
