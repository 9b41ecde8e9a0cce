/** Returns the value that `body` throws, or `undefined` if it does not throw. */
export function thrownBy(body: () => unknown): unknown {
  try {
    body()
  } catch (error) {
    return error ?? new Error(`${error} was thrown`)
  }
  return undefined
}

/** Returns the `Error` that `body` throws, and fails the test otherwise. */
export function errorOf(body: () => unknown): Error {
  const error = thrownBy(body)
  if (error instanceof Error) return error
  throw new Error(
    error === undefined
      ? 'Expected an Error, but nothing was thrown'
      : `Expected an Error, but ${error} was thrown`,
  )
}
