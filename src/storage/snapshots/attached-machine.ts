/** What Raft and Paxos storage have in common about a state machine that persists its own state. */
import { isUint8Array } from 'node:util/types'
import {
  checkFunction,
  checkSynchronous,
  copyBytes,
  InvalidArgumentError,
  invalidArgument,
} from '../../base/index.ts'
import type { SnapshotStore } from './snapshot-store.ts'

/** The protocols differ in the result of `durableApplied`. */
interface AttachedMachine {
  durableApplied(): unknown
  membership?(): { readonly bytes: Uint8Array } | undefined
}

/** @throws {InvalidArgumentError} If a method of `machine` is no function. */
export function checkAttachedMachine(machine: AttachedMachine): void {
  checkFunction('stateMachine.durableApplied', machine?.durableApplied)
  if (machine.membership !== undefined) checkFunction('stateMachine.membership', machine.membership)
}

/** Recovery has told the caller to replay entries that a state on disk may already contain. */
export function lateAttachmentError(log: string): InvalidArgumentError {
  const message = `Cannot attach a state machine to log "${log}" after recover(), which has assumed a state in memory. Open the storage again, and call attachStateMachine() first`
  return new InvalidArgumentError('stateMachine', message)
}

/**
 * Returns the members of a machine that resumes at `index`. No snapshot can stand in for the machine, because
 * the members may have changed since the snapshot was taken.
 *
 * @throws {InvalidArgumentError} If a snapshot shows that there are members, but the machine supplies none.
 */
export function membershipOf(
  machine: AttachedMachine | undefined,
  index: number,
  { name, snapshots }: { readonly name: string; readonly snapshots: SnapshotStore | undefined },
): Uint8Array | undefined {
  if (machine === undefined) return undefined
  const stored = checkSynchronous('stateMachine.membership', machine.membership?.())
  if (isUint8Array(stored?.bytes)) return copyBytes('stateMachine.membership()', stored.bytes)
  if (stored !== undefined)
    throw invalidArgument('stateMachine.membership()', '{ bytes } or undefined', stored)
  // The machine supplies no members, which is a mistake if a snapshot shows that there were some at `index`.
  // A later snapshot does not show that, because the first members may have been set after `index`. But a
  // machine that has applied entries and has no `membership` method can never supply them, so any snapshot
  // counts against it.
  const through = index === 0 || machine.membership ? index : Number.POSITIVE_INFINITY
  const proof = snapshots?.listWithoutFlush().find((info) => info.index <= through && info.membership?.length)
  if (proof === undefined) return undefined
  const message =
    `Cannot recover log "${name}": snapshot ${proof.id} records a membership, but the state machine ` +
    `supplies none at index ${index}. Store the members in the state, and pass membership() to attachStateMachine`
  throw new InvalidArgumentError('stateMachine.membership', message)
}
