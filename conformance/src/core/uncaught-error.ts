/** Passes an uncaught error from a child process to its parent as data, because Node.js prints it in many ways. */
import { writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { inspect, types } from 'node:util'
import { maxHeadlineLength } from './processes.ts'

export interface UncaughtError {
  /** Such as `TypeError: x is not a function`. */
  readonly headline: string
  /** The stack, the properties and the cause, as Node.js prints them. */
  readonly stack: string
}

/** The child's descriptor for these reports. */
export const uncaughtErrorDescriptor = 5

const maxStackLength = 8000

/** Reports each uncaught error of this process, without changing what happens next. */
export function reportUncaughtErrors(): void {
  process.on('uncaughtExceptionMonitor', (error: unknown) => {
    const isError = error instanceof Error || types.isNativeError(error)
    // The ID of a finding leaves out what is quoted.
    const text = isError ? `${error.name}: ${error.message}` : inspect(error).replaceAll("'", '')
    const [headline = ''] = text.split('\n', 1)
    const report = {
      headline: headline.slice(0, maxHeadlineLength),
      stack: inspect(error).slice(0, maxStackLength),
    }
    writeSync(uncaughtErrorDescriptor, `${JSON.stringify(report)}\n`)
  })
}

/** Calls `onError` with each report that a child writes to `stream`. */
export function readUncaughtErrors(stream: Readable, onError: (error: UncaughtError) => void): void {
  createInterface({ input: stream }).on('line', (line) => onError(JSON.parse(line)))
}
