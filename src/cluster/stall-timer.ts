/** Measures how long pending work has gone without progress. */
export class StallTimer {
  #position: number | undefined
  #ticks = 0

  /** Returns the number of consecutive ticks for which work has been pending at the same `position`. */
  tick(isPending: boolean, position: number): number {
    this.#ticks = isPending && position === this.#position ? this.#ticks + 1 : 0
    this.#position = position
    return this.#ticks
  }
}
