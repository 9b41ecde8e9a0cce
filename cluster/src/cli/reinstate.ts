/** `holdfast-cluster reinstate`: removes the marks with which a member has taken its own store out of service. */

import { openLog } from 'holdfast'
import { CliUsageError, type ExitCode, exitCodes } from 'holdfast/cli'
import { writeLines } from 'holdfast/internal/cli'
import { listMarks, readIdentity, withoutMarks, writeIdentity } from '../index.ts'

const proceed = 'To proceed, repeat the command with --store-is-current'
const staleWarning =
  'Reinstate it only if this is the volume on which the member last ran, and the peers that reported this ran ' +
  'on wrong volumes or belong to another cluster. If the store really is empty or old, its vote can lose ' +
  `acknowledged writes or start a second cluster. ${proceed}`
const divergedWarning = `Without the mark, the member serves its diverged state. To start a new cluster from a diverged state on disk, use "holdfast-cluster restore" instead. ${proceed}`

/** The member must be stopped, which the lock of its store enforces. */
export async function reinstate(directory: string, isConfirmed: boolean): Promise<ExitCode> {
  // The member repairs a missing segment once it runs again.
  const log = openLog(directory, { allowMissingSegments: true })
  try {
    const identity = readIdentity(log)
    if (identity === undefined)
      throw new CliUsageError(`${directory} is not the store of a cluster member: nothing was changed`)
    const marks = listMarks(identity)
    if (marks.length === 0) {
      await writeLines([`The store of member ${identity.id} has no mark: nothing was changed.`])
      return exitCodes.success
    }
    const hasDiverged = identity.retirement?.kind === 'diverged'
    const warning = hasDiverged ? divergedWarning : staleWarning
    if (!isConfirmed)
      throw new CliUsageError(
        `The store of member ${identity.id} is marked as ${marks.join(', and as ')}. ${warning}`,
      )
    writeIdentity(log, withoutMarks(identity))
    await writeLines([
      `Removed these marks from the store of member ${identity.id}:`,
      ...marks.map((mark) => `  ${mark}`),
      hasDiverged
        ? 'It dials its old peers, so start it only on a host that cannot reach them, and without clients.'
        : 'Stop every member that runs on a wrong volume before you start this one, or it is marked again.',
    ])
    return exitCodes.success
  } finally {
    log.close()
  }
}
