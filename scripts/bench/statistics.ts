/** Returns a quantile (0 to 1) of `samples`, using the nearest-rank method. */
export function quantileOf(samples: readonly number[], quantile: number): number {
  const sorted = Float64Array.from(samples).sort()
  const rank = Math.ceil(sorted.length * quantile)
  const sample = sorted[Math.min(sorted.length, Math.max(1, rank)) - 1]
  if (sample === undefined) throw new Error('Cannot compute a quantile without samples')
  return sample
}

/** Formats a measurement with three significant digits. */
export function formatFigure(value: number) {
  return value.toLocaleString('en-US', { maximumSignificantDigits: 3 })
}
