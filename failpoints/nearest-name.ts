/**
 * Suggests a spelling correction: the candidate with the smallest edit distance relative to its length. Ties
 * go to the first. Returns `undefined` if at least half of the characters would have to change.
 */
export function nearestName(name: string, names: Iterable<string>): string | undefined {
  let nearest: string | undefined
  let nearestRatio = 0.5
  for (const candidate of names) {
    const length = Math.max(name.length, candidate.length)
    // The length difference is a lower bound on the edit distance.
    if (Math.abs(name.length - candidate.length) >= nearestRatio * length) continue
    const ratio = editDistance(name, candidate) / length
    if (ratio < nearestRatio) {
      nearest = candidate
      nearestRatio = ratio
    }
  }
  return nearest
}

/**
 * Returns the site in `sites` of which `name` appears to be a misspelling, if any. Two names resemble each
 * other if they are at most one edit apart, ignoring case and separators, either in full or in their first
 * two words. A matching first word is not enough, because an engine may have its own sites under `raft.` or
 * `log.`.
 */
export function resembledSite(name: string, sites: readonly string[]): string | undefined {
  const similar = sites.filter(
    (site) => isTypo(name, site) || isTypo(firstTwoWords(name), firstTwoWords(site)),
  )
  return nearestName(name, similar) ?? similar[0]
}

function firstTwoWords(name: string): string {
  return name.split('.', 2).join('.')
}

function isTypo(left: string, right: string): boolean {
  const normalize = (name: string): string => name.toLowerCase().replace(/[._-]/g, '')
  const [from, to] = [normalize(left), normalize(right)]
  return Math.abs(from.length - to.length) <= 1 && editDistance(from, to) <= 1
}

/** Computes the optimal string alignment distance, keeping only three rows of the table. */
function editDistance(from: string, to: string): number {
  let beforePrevious: number[] = []
  let previous = Array.from({ length: to.length + 1 }, (_, column) => column)
  for (let row = 1; row <= from.length; row++) {
    const current = [row]
    for (let column = 1; column <= to.length; column++) {
      const isSame = from[row - 1] === to[column - 1]
      const isSwapped = from[row - 1] === to[column - 2] && from[row - 2] === to[column - 1]
      current[column] = Math.min(
        cell(previous, column) + 1,
        cell(current, column - 1) + 1,
        cell(previous, column - 1) + (isSame ? 0 : 1),
        isSwapped ? cell(beforePrevious, column - 2) + 1 : Number.POSITIVE_INFINITY,
      )
    }
    beforePrevious = previous
    previous = current
  }
  return cell(previous, to.length)
}

/** Reads a table cell, treating out-of-range cells as infinite. */
function cell(row: readonly number[], column: number): number {
  return row[column] ?? Number.POSITIVE_INFINITY
}
