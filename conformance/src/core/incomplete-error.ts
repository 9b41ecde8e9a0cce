/** A fault mode applies to the store, but cannot test it. The message says why. */
export class IncompleteError extends Error {
  override readonly name = 'IncompleteError'
}
