/** What the transport has to say to an operator: process warnings, each text once in ten minutes, and no flood of them. */

const periodMs = 10 * 60 * 1000
const textsMax = 50

export class Warnings {
  readonly #texts = new Set<string>()
  #since = 0

  warn(text: string): void {
    if (performance.now() - this.#since > periodMs) {
      this.#since = performance.now()
      this.#texts.clear()
    }
    if (this.#texts.has(text) || this.#texts.size === textsMax) return
    this.#texts.add(text)
    process.emitWarning(text, 'HoldfastTransportWarning')
  }
}
