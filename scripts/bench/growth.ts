// Measures every feature at a usual size and at ten times that size, to find work that grows faster than its input.
import { spawnSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { rows } from './growth/rows.ts'
import type { Cost } from './growth-worker.ts'
import type { Print } from './publish.ts'
import { formatFigure } from './statistics.ts'

const factor = 10

function measure(name: string, size: number, directory: string, seed: number): Cost {
  const args = [join(import.meta.dirname, 'growth-worker.js'), name, `${size}`, directory, `${seed}`]
  const { status, output } = spawnSync(process.execPath, args, {
    stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
    maxBuffer: 2 ** 30,
  })
  rmSync(directory, { recursive: true, force: true })
  if (status !== 0) throw new Error(`The row "${name}" has failed at size ${size}, with seed ${seed}`)
  return JSON.parse(`${output[3]}`)
}

/** @param pattern Selects rows by their names. */
export function benchGrowth(
  root: string,
  print: Print,
  { seed, pattern }: { seed: number; pattern: string },
) {
  const headings = [
    'What grows',
    'Size',
    'CPU ms',
    '× 10: CPU ms',
    'Growth',
    'Against baseline',
    'Peak MiB',
    'Stall ms',
  ]
  print(`| ${headings.join(' | ')} |\n|${' --- |'.repeat(headings.length)}`)
  const measured = new Map<string | undefined, Cost>()
  for (const [name, { size, baseline }] of Object.entries(rows)) {
    if (!name.match(pattern)) continue
    const usual = measure(name, size, join(root, 'growth'), seed)
    const large = measure(name, factor * size, join(root, 'growth'), seed)
    measured.set(name, large)
    const base = measured.get(baseline)
    const { cpuMs, peakMiB, stallMs } = large
    const figures = [
      size,
      usual.cpuMs,
      cpuMs,
      cpuMs / usual.cpuMs,
      base && cpuMs / base.cpuMs,
      peakMiB,
      stallMs,
    ]
    print(
      `| ${name} | ${figures.map((figure) => (figure === undefined ? '' : formatFigure(figure))).join(' | ')} |`,
    )
  }
  print(`\nThe inputs were drawn from seed ${seed}.`)
}
