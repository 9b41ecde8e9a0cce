/** Runs the built `holdfast` command in a child process. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { onTestFinished } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'

export const main: string = fileURLToPath(new URL('../../dist/src/cli/main.js', import.meta.url))

export interface CommandOptions {
  /** The script to run. Default: that of `holdfast`. */
  readonly program?: string
  readonly nodeFlags?: readonly string[]
  /** The child's `TMPDIR`. Defaults to a new directory. */
  readonly tmpDir?: string
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
  /** Whether to run as the unprivileged user `nobody`. Applies only if the tests run as root. */
  readonly isNobody?: boolean
}

export interface CommandResult {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

/** Creates a world-readable temporary directory. */
export function worldReadableDirectory(): string {
  const directory = temporaryDirectory()
  chmodSync(directory, 0o755)
  return directory
}

export function start(args: readonly string[], options: CommandOptions = {}) {
  const { program = main, nodeFlags = [], tmpDir = temporaryDirectory(), cwd, isNobody = false } = options
  const user = isNobody && process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {}
  if (isNobody) chmodSync(tmpDir, 0o777)
  const child = spawn(process.execPath, [...nodeFlags, program, ...args], {
    cwd,
    ...user,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, TMPDIR: tmpDir, NO_COLOR: '', ...options.env },
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  return child
}

export async function run(args: readonly string[], options?: CommandOptions): Promise<CommandResult> {
  const child = start(args, options)
  const [stdout, stderr, [code]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ])
  return { code: code as number | null, stdout, stderr }
}
