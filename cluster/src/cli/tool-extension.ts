/** Adds the records of replicas and members, and their backups, to `inspect`, `verify` and `dump`. */

import type { ReportFields, ToolExtension } from 'holdfast/cli'
import { Path } from 'holdfast/internal'
import { tryRead } from 'holdfast/internal/cli'
import { identityKey } from '../index.ts'
import { decodeControlRecord } from '../replica/index.ts'
import { describeBackup, positionOfBackup, readBackup } from './backup-file.ts'
import { readReplicaRecords, summarizeControl } from './replica-records.ts'
import { checkMarks, readOwner } from './store-owner.ts'

export const clusterExtension: ToolExtension = {
  readLog(log) {
    const replica = readReplicaRecords(log)
    // A member records its identity before its replica first opens.
    if (!log.metaKeys().includes(identityKey)) return replica
    return { ...replica, isDense: readOwner(log) !== undefined, check: () => checkMarks(log) }
  },

  describeSnapshot: ({ id, control }) => control && summarizeControl(decodeControlRecord(control, id)),

  verifyFile(path, fileSystem, progress) {
    const check = { kind: 'backup', bytes: 0 }
    let position: ReportFields | undefined
    const error = tryRead(() => {
      const backup = readBackup(new Path(path, fileSystem), progress)
      check.kind = describeBackup(backup)
      position = positionOfBackup(backup)
      for (const chunk of backup.data) check.bytes += chunk.length
    })
    return { ...check, position, errors: error ? [error] : [] }
  },
}
