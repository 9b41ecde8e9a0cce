// What the benchmarks of both packages share. Paths are relative to the repository, where npm starts them.
import { mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs'
import { availableParallelism, cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Print, publish } from './publish.ts'

/** Measures in the directory `root`, and may return a chart. `setup` describes the machine. */
export type Part = (root: string, print: Print, setup: string) => unknown

export const commonOptions = {
  directory: { type: 'string', default: tmpdir() },
  write: { type: 'boolean', default: false },
  help: { type: 'boolean', default: false },
} as const

export function select<Known extends object>(option: string, names: readonly string[], known: Known) {
  for (const name of names) if (!(name in known)) throw new Error(`Unknown --${option} "${name}": see --help`)
  return names as (keyof Known)[]
}

/** Names of the magic numbers in statfs(2). */
const fileSystems: Record<string, string> = {
  ef53: 'ext4',
  58465342: 'XFS',
  '9123683e': 'Btrfs',
  '2fc12fc1': 'ZFS',
  1021994: 'tmpfs',
}

/** @param page The Markdown file that `write` updates. */
export async function runParts(
  parts: Readonly<Record<string, Part>>,
  options: { directory: string; part: readonly string[]; write: boolean },
  page: string,
) {
  const partNames = select('part', options.part, parts)
  const root = mkdtempSync(join(options.directory, 'holdfast-bench-'))
  /** The output of the current part. */
  const printed: string[] = []

  function print(line = '') {
    printed.push(line)
    process.stdout.write(`${line}\n`)
  }

  const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
  const magic = statfsSync(root).type.toString(16)
  const setup = `holdfast ${version}, Node ${process.version}, ${availableParallelism()} cores (${cpus()[0]?.model}), ${fileSystems[magic] ?? `file system 0x${magic}`}`
  print(`${setup}\n`)
  try {
    for (const part of partNames) {
      printed.length = 0
      const chart = (await parts[part]?.(root, print, setup)) as string | undefined
      if (options.write) publish(page, part, `${printed.join('\n')}\nMeasured with ${setup}.`, chart)
      print()
    }
  } finally {
    rmSync(root, { recursive: true, force: true })
  }
}

/** The command line of a contender. */
export type Program = readonly [command: string, ...args: string[]]
