/**
 * The classification of an error that the crash tests raised themselves. Events carry errors only as text, so
 * these facts are passed along with the text.
 */
export interface ErrorFacts {
  /** A call, a command or a process did not finish in time. */
  readonly isHang?: boolean | undefined
  /** The store's process has ended. */
  readonly hasExited?: boolean | undefined
  /** The stack of the uncaught error that ended it. */
  readonly stack?: string | undefined
  /** The message of an `AdapterError`. The adapter is then at fault, and not the store. */
  readonly adapterProblem?: string | undefined
}

/** Codes identify these errors, because an adapter may have loaded another copy of their classes. */
export const errorCodes = {
  hang: 'HOLDFAST_HANG',
  exit: 'HOLDFAST_EXIT',
  adapter: 'HOLDFAST_ADAPTER',
} as const

/** Looks at the cause too, because `defineAdapter` wraps every error. */
export function factsOf(error: unknown): ErrorFacts {
  const chain: (Partial<NodeJS.ErrnoException> | undefined)[] = [Object(error), Object(error).cause]
  const find = (code: string) => chain.find((link) => link?.code === code)
  const adapterError = find(errorCodes.adapter)
  return {
    ...(find(errorCodes.hang) && { isHang: true }),
    ...(find(errorCodes.exit) && { hasExited: true }),
    ...(adapterError && { adapterProblem: adapterError.message }),
  }
}
