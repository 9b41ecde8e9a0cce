/**
 * Returns whether a fault fired alerts as expected. An alert that fired before the fault is a false positive,
 * and fails the scenario.
 *
 * @param fired Maps each alert to the seconds since the fault, or to `'before'`.
 * @param isSilent Whether the fault must not fire any alert.
 */
export function alertedAsExpected(fired, isSilent) {
  if ([...fired.values()].includes('before')) return false
  return isSilent ? fired.size === 0 : fired.size > 0
}
