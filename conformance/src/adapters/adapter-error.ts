/** The adapter is invalid or cannot run. This does not indicate a durability bug in the store. */
export class AdapterError extends Error {
  override readonly name = 'AdapterError'
  readonly code = 'HOLDFAST_ADAPTER'
}
