/** Interface for the application's state machine. */

/**
 * What is replicated. It is the same on every member as long as `apply` and `load` depend on nothing but what they are given: no clock, no
 * random numbers, no other process.
 */
export interface Machine<C, R> {
  /** Applies one command. Its result is what `propose` resolves with. What it throws stops the member. */
  apply(command: C): R | PromiseLike<R>
  /**
   * The whole state as bytes, for a snapshot. An array is written while commands go on being applied; during any other iterable nothing is
   * applied, so that it may read the state as it goes.
   */
  save(): Iterable<Uint8Array> | AsyncIterable<Uint8Array>
  /** Replaces the entire state with the snapshot. */
  load(data: AsyncIterable<Uint8Array>): Promise<void> | void
}
