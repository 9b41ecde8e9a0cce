/** The server options are invalid, and the server was not started. */
export class FailpointServerError extends Error {
  override readonly name: string = 'FailpointServerError'
  readonly code: 'FAILPOINT_SERVER' = 'FAILPOINT_SERVER'
}
