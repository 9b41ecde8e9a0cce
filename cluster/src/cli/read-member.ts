import { CliUsageError } from 'holdfast/cli'
import { findJournalKind, type Path } from 'holdfast/internal'
import { BadSectors, openFileLog } from 'holdfast/internal/cli'
import type { MemberIdentity } from '../index.ts'
import { readOwner } from './store-owner.ts'

/**
 * Returns the member that `directory` belongs to, even if its log is damaged. Writes nothing.
 *
 * @throws {CliUsageError} If it is not the directory of a member.
 */
export function readMember(directory: Path): MemberIdentity {
  const { root } = new BadSectors(directory)
  const log = findJournalKind(root) === 'log' ? openFileLog(root) : undefined
  try {
    const identity = log && readOwner(log.view)
    if (identity) return identity
    throw (
      log?.openErrors[0] ??
      new CliUsageError(
        `No cluster member found in ${directory}: check the path. With an engine of your own, use its snapshots and its procedures`,
      )
    )
  } finally {
    log?.close()
  }
}
