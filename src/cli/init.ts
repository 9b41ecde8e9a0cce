/**
 * `holdfast init`: creates the store of a new node. The application then never needs `create: true`, so a
 * missing volume causes an error instead of an empty store.
 */
import { LogNotFoundError } from '../base/index.ts'
import { openLog } from '../log/index.ts'
import { CliUsageError } from './errors.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { writeLines } from './write-lines.ts'

export async function init(directory: string): Promise<ExitCode> {
  if (logExists(directory))
    throw new CliUsageError(`${directory} already contains a store: nothing was changed`)
  openLog(directory, { create: true }).close()
  await writeLines([`Created an empty store in ${directory}. Run this command only once per node.`])
  return exitCodes.success
}

/** Returns whether `directory` contains a log. Throws if one exists but is corrupt or locked. */
function logExists(directory: string): boolean {
  try {
    openLog(directory).close()
    return true
  } catch (error) {
    if (error instanceof LogNotFoundError) return false
    throw error
  }
}
