// Measures a shared journal with one entry in each commit, where the cost of each record matters most.
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Print } from './publish.ts'
import { formatFigure } from './statistics.ts'

export function benchSmallCommits(root: string, print: Print) {
  const directory = join(root, 'small-commits')
  const worker = join(import.meta.dirname, 'records-worker.js')
  const run = (command: string) =>
    JSON.parse(execFileSync(process.execPath, [worker, command, directory], { encoding: 'utf8' }))
  const { records, mebibytes, writeMicroseconds } = run('fill')
  const { openMs, bytesPerRecord } = run('open')
  rmSync(directory, { recursive: true })
  print(
    '\n| Commits of 1 × 256 B in 1,000 shared logs | MiB | µs per write | Open ms | Bytes of memory per record |',
  )
  print('| --- | --- | --- | --- | --- |')
  print(
    `| ${[records, mebibytes, writeMicroseconds, openMs, bytesPerRecord].map((figure) => formatFigure(figure)).join(' | ')} |`,
  )
}
