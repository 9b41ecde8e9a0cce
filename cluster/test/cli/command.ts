/** Runs the built `holdfast-cluster` command in a child process. */
import { fileURLToPath } from 'node:url'
import { type CommandOptions, type CommandResult, run as runProgram } from '../../../test/cli/command.ts'

const program = fileURLToPath(new URL('../../dist/src/cli/main.js', import.meta.url))

export function run(args: readonly string[], options?: CommandOptions): Promise<CommandResult> {
  return runProgram(args, { ...options, program })
}
