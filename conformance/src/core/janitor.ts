/** Entry point of the process that cleans up after a run. Its standard input ends when the run dies. */
import { createInterface } from 'node:readline'
import { cleanUp, type Loan } from './cleanup.ts'

// A service manager signals all processes at once.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined)

let loans: readonly Loan[] = []
for await (const line of createInterface({ input: process.stdin })) loans = JSON.parse(line)
const [, , id] = process.argv
if (id) cleanUp(id, loans)
