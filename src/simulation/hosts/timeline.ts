/** Simulated time. It advances in steps, and a message takes one step on a healthy link. */
import { isThenable } from '../../base/index.ts'

export const stepMs = 25
export const stepsPerTick = 4
export const tickMs: number = stepMs * stepsPerTick
export const epochMs: number = Date.UTC(2030, 0, 1)

/** Real time for which one call may hold up a step. The call may itself be waiting for a later step. */
const maxHoldMs = 1000

export class Timeline {
  step = 0
  readonly #actions = new Map<number, (() => void)[]>()
  readonly #holds = new Set<Promise<unknown>>()

  /** Runs `action` after `steps` steps, and no sooner than in the next one. */
  after(steps: number, action: () => void): void {
    const dueAt = this.step + Math.max(1, steps)
    this.#actions.set(dueAt, [...(this.#actions.get(dueAt) ?? []), action])
  }

  sleep(steps: number): Promise<void> {
    return new Promise((resolve) => this.after(steps, resolve))
  }

  /** Stops time until `work` settles, so that real I/O such as compression does not look like a hang. */
  hold(work: unknown): void {
    if (!isThenable(work)) return
    const release = (): boolean => this.#holds.delete(settled)
    const settled: Promise<unknown> = Promise.resolve(work).then(release, release)
    this.#holds.add(settled)
  }

  async advance(): Promise<void> {
    for (const hold of this.#holds) {
      let timer: NodeJS.Timeout | undefined
      await new Promise((resolve) => {
        timer = setTimeout(resolve, maxHoldMs)
        void hold.then(() => setImmediate(resolve))
      })
      clearTimeout(timer)
      this.#holds.delete(hold)
    }
    this.step += 1
    for (const action of this.#actions.get(this.step) ?? []) action()
    this.#actions.delete(this.step)
  }
}

/** Formats one line of a trace. */
export function formatStep(step: number, text: string): string {
  return `${`${step}`.padStart(6)}  ${text}`
}
