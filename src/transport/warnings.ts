/** Rate-limited process warnings. Emits at most 50 distinct messages per ten minutes, each only once. */

const periodMs = 10 * 60 * 1000
const maxMessages = 50

export class Warnings {
  readonly #emitted = new Set<string>()
  #periodStart = 0

  warn(message: string): void {
    if (performance.now() - this.#periodStart > periodMs) {
      this.#periodStart = performance.now()
      this.#emitted.clear()
    }
    if (this.#emitted.has(message) || this.#emitted.size === maxMessages) return
    this.#emitted.add(message)
    process.emitWarning(message, 'HoldfastTransportWarning')
  }
}
