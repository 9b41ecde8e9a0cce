/** `holdfast init`: creates a store, once in the life of a node. So its program never has to, and a lost volume is noticed. */
import { LogNotFoundError } from '../base/index.ts'
import { openLog } from '../log/index.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { UsageError } from './usage-error.ts'
import { writeLines } from './write-lines.ts'

export async function init(directory: string): Promise<ExitCode> {
  if (isThere(directory)) throw new UsageError(`A store is in ${directory} already: nothing was changed`)
  openLog(directory, { create: true }).close()
  await writeLines([
    `Created an empty store in ${directory}. Do this once for each node, and never again for the same one.`,
  ])
  return exitCodes.fine
}

/** What is damaged is there as well: its error says more. */
function isThere(directory: string): boolean {
  try {
    openLog(directory).close()
    return true
  } catch (error) {
    if (error instanceof LogNotFoundError) return false
    throw error
  }
}
