/** Runs the scripts in `children/` as child processes. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'

export interface ChildRun {
  readonly status: number | null
  readonly signal: NodeJS.Signals | null
  readonly stderr: string
  /** The parsed JSON lines from stdout. */
  // biome-ignore lint/suspicious/noExplicitAny: the message shape depends on the child script
  readonly messages: any[]
}

/** Runs a script to completion. `prefix` is a wrapper command for `node`, such as `['strace', '-f']`. */
export function runChild(child: string, args: readonly string[], prefix: readonly string[] = []): ChildRun {
  const program = fileURLToPath(new URL(`children/${child}.mjs`, import.meta.url))
  const [command = process.execPath, ...rest] = [...prefix, process.execPath, program, ...args]
  const result: SpawnSyncReturns<string> = spawnSync(command, rest, { encoding: 'utf8' })
  if (result.error) throw result.error
  const messages = result.stdout.split('\n').filter(Boolean)
  return {
    status: result.status,
    signal: result.signal,
    stderr: result.stderr,
    messages: messages.map((line) => JSON.parse(line)),
  }
}
