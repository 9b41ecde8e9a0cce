/** Lets a child wait in the middle of a history, until its parent has decided whether to end that history. */
import { readSync } from 'node:fs'

/** The child's descriptor for the answers. Unlike its standard input, this one can block. */
export const answerDescriptor = 6

export const encodeAnswer = (isLongEnough: boolean): Uint8Array => Uint8Array.of(Number(isLongEnough))

/**
 * Returns whether the history is long enough. A replay has no pauses, so it could never reach the background work
 * that a store did during one. This call therefore blocks the event loop.
 */
export function readAnswerSync(): boolean {
  const answer = new Uint8Array(1)
  readSync(answerDescriptor, answer)
  return answer[0] === 1
}
