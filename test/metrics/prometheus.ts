/** Runs a real Prometheus with the shipped configuration and rules. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { onTestFinished, vi } from 'vitest'
import { read, root } from '../support/document-examples.ts'
import { freeAddress } from '../support/free-ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

interface Sample {
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

/** Evaluates a PromQL expression at the current time. */
export type Query = (expression: string) => Promise<Sample[]>

/** Starts a Prometheus that scrapes `targets` and evaluates the rules every two seconds, also those in `ruleFile`. */
export async function startPrometheus(targets: readonly string[], ruleFile?: string): Promise<Query> {
  const directory = temporaryDirectory()
  const address = await freeAddress()
  const configuration = read('monitoring/prometheus.yml')
    .replaceAll('_interval: 15s', '_interval: 2s')
    .replace(/targets: .*/, `targets: ${JSON.stringify(targets)}`)
    .replace('rule_files:', ruleFile ? `$&\n  - ${basename(ruleFile)}` : '$&')
  writeFileSync(join(directory, 'prometheus.yml'), configuration)
  for (const file of ['monitoring/storage.rules.yml', ruleFile ?? []].flat())
    copyFileSync(join(root, file), join(directory, basename(file)))
  const child = spawn(
    'prometheus',
    [
      '--config.file=prometheus.yml',
      '--storage.tsdb.path=data',
      `--web.listen-address=${address}`,
      '--log.level=error',
    ],
    { cwd: directory, stdio: ['ignore', 'ignore', 'inherit'] },
  )
  await once(child, 'spawn')
  const exited = once(child, 'exit')
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await exited
  })
  return async (query) => {
    const response = await fetch(`http://${address}/api/v1/query?${new URLSearchParams({ query })}`)
    if (!response.ok) throw new Error(`${query}: ${await response.text()}`)
    const { data } = (await response.json()) as {
      data: { result: { metric: Sample['labels']; value: [number, string] }[] }
    }
    return data.result.map(({ metric, value }) => ({ labels: metric, value: Number(value[1]) }))
  }
}

/** Waits longer than any alert under test takes to fire or resolve. */
export function soon<T>(check: () => Promise<T>): Promise<T> {
  return vi.waitFor(check, { timeout: 180_000, interval: 500 })
}

/** Makes the kernel refuse every write to a file, which needs no privileges. */
export function limitFileSize(pid: number): () => void {
  execFileSync('prlimit', [`--pid=${pid}`, '--fsize=0:'])
  return () => execFileSync('prlimit', [`--pid=${pid}`, '--fsize=unlimited:'])
}
