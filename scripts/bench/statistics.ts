/** Returns a quantile (0 to 1) of `samples`, using the nearest-rank method. */
export function quantileOf(samples, quantile) {
  if (samples.length === 0) throw new Error('Cannot compute a quantile without samples')
  const sorted = Float64Array.from(samples).sort()
  const rank = Math.ceil(sorted.length * quantile)
  return sorted[Math.min(sorted.length, Math.max(1, rank)) - 1]
}

/** Formats a measurement with three significant digits. */
export function formatFigure(value) {
  return value.toLocaleString('en-US', { maximumSignificantDigits: 3 })
}
