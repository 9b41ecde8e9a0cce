import type { LogView } from 'holdfast'
import { type IntegrityError, readMeta } from 'holdfast/internal/cli'
import { identityCodec, identityKey, listMarks, type MemberIdentity, retirementError } from '../index.ts'

/** Returns the cluster member that wrote the log, if one did. */
export function readOwner(view: LogView): MemberIdentity | undefined {
  return readMeta(view, identityKey, identityCodec.decode)
}

/** A member that has retired its store does not start again, however intact the files are. */
export function checkMarks(view: LogView): { errors: IntegrityError[]; warnings: string[] } {
  const owner = readOwner(view)
  if (owner?.retirement) return { errors: [retirementError(owner.id, owner.retirement)], warnings: [] }
  return {
    errors: [],
    warnings: (owner ? listMarks(owner) : []).map((mark) => `the store is marked as ${mark}`),
  }
}
