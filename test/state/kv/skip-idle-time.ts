import { clearInterval, setInterval } from 'node:timers'
import { onTestFinished, vi } from 'vitest'
import { LmdbEnvironment } from '../../../src/storage/lmdb/index.ts'

const stepMs = 25

/** Fake timers replace the exports of `node:timers` too. */
const real = { setInterval, clearInterval }

/**
 * Fakes the clocks and timers for the current test. Time stands still while the process computes or waits for
 * a file, and otherwise passes quickly. A busy machine therefore causes no timeouts, and a wait costs little.
 */
export function skipIdleTime(): void {
  if (vi.isFakeTimers()) return
  vi.useFakeTimers({
    toFake: ['Date', 'performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'],
  })
  // LMDB commits on a thread of its own, which Node does not list as a resource.
  const transactions = vi.spyOn(LmdbEnvironment.prototype, 'write')
  const isBusy = (): boolean =>
    process.getActiveResourcesInfo().some((name) => /Req|Immediate/.test(name)) ||
    transactions.mock.settledResults.some(({ type }) => type === 'incomplete')
  const timer = real.setInterval(() => isBusy() || vi.advanceTimersByTime(stepMs), 1)
  onTestFinished(() => real.clearInterval(timer))
}
