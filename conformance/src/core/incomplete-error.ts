/** A fault mode applies to the store, but cannot test it. The message says why. */
export class IncompleteError extends Error {
  override readonly name = 'IncompleteError'
}

/** The `node` recorder has missed changes to the store's files, which strace may be able to see. */
export class NeedsStraceError extends IncompleteError {}

/** A history is too large to follow. Other histories may still be tested. */
export class TooLargeError extends IncompleteError {}

/** Resolves with `undefined` if a further check cannot do its work, so that the finding is still reported. */
export const unlessIncomplete = <T>(check: Promise<T>): Promise<T | undefined> =>
  check.catch((error) => {
    if (!(error instanceof IncompleteError)) throw error
    return undefined
  })
