/** Captures process warnings, so that expected errors do not appear in the test report. */
import { onTestFinished } from 'vitest'

/** Collects process warnings until the test ends. Warnings are emitted on the next tick. */
export function captureWarnings(): Error[] {
  const warnings: Error[] = []
  const listener = (warning: Error): number => warnings.push(warning)
  const printing = process.listeners('warning')
  process.removeAllListeners('warning').on('warning', listener)
  onTestFinished(() => {
    process.off('warning', listener)
    for (const print of printing) process.on('warning', print)
  })
  return warnings
}
