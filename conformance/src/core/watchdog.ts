/**
 * Calls `onTimeout` once a second after `seconds` have elapsed, until the returned function is called.
 *
 * Counts one-second ticks because a single long timer would fire spuriously after the process was blocked or
 * suspended, before it could handle a reply that had already arrived.
 */
export function startWatchdog(seconds: number, onTimeout: () => void): () => void {
  let elapsed = 0
  const timer = setInterval(() => {
    elapsed += 1
    if (elapsed >= seconds) onTimeout()
  }, 1000)
  return () => clearInterval(timer)
}
