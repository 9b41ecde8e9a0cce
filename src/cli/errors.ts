/** The command line or a path is wrong. Nothing was changed. The command exits with 2. */
export class CliUsageError extends Error {
  override readonly name = 'CliUsageError'
}

/** The command could not reach a result, although it found no corruption. It exits with 3. */
export class InconclusiveError extends Error {
  override readonly name = 'InconclusiveError'
}
