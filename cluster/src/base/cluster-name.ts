import { invalidArgument } from 'holdfast/internal'

/** @throws {InvalidArgumentError} If `cluster` is not a name that fits in a handshake. */
export function checkClusterName(cluster: unknown): void {
  if (typeof cluster === 'string' && cluster !== '' && cluster.length <= 255) return
  throw invalidArgument('cluster', 'a string of 1 to 255 characters', cluster)
}
