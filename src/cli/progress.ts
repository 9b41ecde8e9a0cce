import { escapeControls } from './output.ts'

/** Shows the user how far a command has come. */
export interface Progress {
  /** Starts a phase of `total` units of work. */
  begin(label: string, total: number): void
  /** Adds to the work that is done in this phase. */
  advance(units: number): void
}

export const noProgress: Progress = { begin() {}, advance() {} }

const redrawIntervalMs = 100

/** Runs `work`, with a status line on standard error if that is a terminal. */
export async function withProgress<T>(work: (progress: Progress) => Promise<T>): Promise<T> {
  const { stderr } = process
  if (!stderr.isTTY) return await work(noProgress)
  let phase = { label: '', total: 0, done: 0 }
  let drawnAtMs = 0
  // Drawn from the callbacks and not by a timer, because most of the work is synchronous.
  const draw = (): void => {
    drawnAtMs = performance.now()
    const percent = Math.min(100, Math.floor((100 * phase.done) / Math.max(1, phase.total)))
    stderr.write(`\r\x1b[K${`${percent}% ${phase.label}`.slice(0, (stderr.columns || 80) - 1)}`)
  }
  try {
    return await work({
      begin(label, total) {
        phase = { label: escapeControls(label), total, done: 0 }
        draw()
      },
      advance(units) {
        phase.done += units
        if (performance.now() - drawnAtMs >= redrawIntervalMs) draw()
      },
    })
  } finally {
    stderr.write('\r\x1b[K')
  }
}
