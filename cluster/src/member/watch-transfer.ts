/** Tells why a peer's snapshot was not stored. The member keeps running, so only its status can show that. */
import { HoldfastError, SnapshotError } from 'holdfast'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { MemberFailure } from './member-status.ts'

/**
 * Starts to receive a snapshot.
 *
 * @param onOutcome Receives the failure, or `undefined` once the snapshot is stored. It is not called for a
 *   transfer that breaks or is superseded.
 */
export async function watchTransfer(
  receive: () => IncomingSnapshot,
  onOutcome: (failure: MemberFailure | undefined) => void,
): Promise<IncomingSnapshot> {
  async function watch<T>(step: () => T | Promise<T>): Promise<T> {
    try {
      return await step()
    } catch (error) {
      const isSuperseded = error instanceof SnapshotError && error.kind === 'closed'
      if (error instanceof HoldfastError && !isSuperseded) {
        const { code, reason, message } = error
        onOutcome({ code, reason, message: `The last attempt to store a peer's snapshot failed: ${message}` })
      }
      throw error
    }
  }
  const incoming = await watch(receive)
  return {
    offset: incoming.offset,
    write: (chunk) => watch(() => incoming.write(chunk)),
    finish: () => watch(() => incoming.finish()).then(() => onOutcome(undefined)),
  }
}
