/** Runs one program per line of standard input with the real `node:fs`, and writes to descriptor 3 after each. */
import { writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { execute } from './node-fs-programs.ts'

for await (const line of createInterface({ input: process.stdin })) {
  const { steps, root } = JSON.parse(line)
  await execute(steps, root)
  writeSync(3, 'done')
}
