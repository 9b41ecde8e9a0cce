import { scheduler } from 'node:timers/promises'

/**
 * Resolves in the next turn of the event loop, like `setImmediate`, but also under fake timers. They replace
 * every form of `setImmediate`, perhaps before this module is loaded, and leave `scheduler.yield` alone.
 */
export function nextTurn(): Promise<void> {
  return scheduler.yield()
}
