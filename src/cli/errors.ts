/** The command line or a path is wrong. Nothing was changed. */
export class CliUsageError extends Error {
  override readonly name = 'CliUsageError'
}

/** The command could not reach a result, although it found no corruption. */
export class InconclusiveError extends Error {
  override readonly name = 'InconclusiveError'
}
