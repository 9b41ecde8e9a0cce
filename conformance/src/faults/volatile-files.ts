/**
 * Finds files that a store keeps writing but does not need, such as a debug log or SQLite's `-shm`. Their
 * unsynced changes crowd out the crash states that matter, and slow the tests down.
 */

import type { DiskState } from 'holdfast/internal/disk'
import { seeded } from '../core/draw.ts'
import { drawLongHistory } from '../core/draw-steps.ts'
import type { Oracle } from '../core/oracle.ts'
import { escapeLine } from '../core/terminal.ts'
import type { Recording } from '../recording/recording.ts'
import { runInChild } from '../recording/storage-process.ts'
import { checkRecovery } from './check-recovery.ts'

/**
 * Returns advice to list such files in `volatileFiles`, if there are any. A file that is never synced could
 * also be a needed file whose sync is missing. So a file is suggested only if the store recovers all of its
 * data without it, both after each call of `recording` and after the long history. By the end of the long
 * history, a checkpoint has removed any other copy of the file's data.
 */
export async function suggestVolatileFiles(recording: Recording): Promise<string | undefined> {
  const { target } = recording.scenario
  const acknowledged = recording.points.filter(({ isAcknowledgement }) => isAcknowledgement)
  const recoversWithout = async (name: string, disk: DiskState, oracle: Oracle): Promise<boolean> =>
    (await checkRecovery(target, withoutFiles(disk, name), oracle)).violation === undefined
  let long: ReturnType<typeof runInChild> | undefined

  async function isExpendable(name: string): Promise<boolean> {
    for (const { disk, promises } of acknowledged)
      if (!(await recoversWithout(name, disk, promises.oracle))) return false
    long ??= runInChild(target, drawLongHistory(seeded(0)).slice(0, -1), true)
    const { disk, oracle } = await long
    return await recoversWithout(name, disk, oracle)
  }

  const names: string[] = []
  for (const name of listUnsyncedFiles(acknowledged, recording.recorder))
    if (await isExpendable(name)) names.push(name)
  if (names.length === 0) return undefined
  return (
    `the store never syncs ${escapeLine(names.join(' and '))}, and recovers all of its data without ` +
    `${names.length === 1 ? 'it' : 'them'}. The tests are faster with volatileFiles: ${JSON.stringify(names)}`
  )
}

/** Returns the names of the files that several calls write to, and that nothing syncs. */
function listUnsyncedFiles(acknowledged: Recording['points'], recorder: Recording['recorder']): Set<string> {
  const disk = acknowledged.at(-1)?.disk
  const writes = disk?.pending().filter(({ kind }) => kind === 'data') ?? []
  const names = new Set<string>()
  for (const { name, node } of disk?.paths() ?? []) {
    const calls = writes
      .filter((write) => write.node === node)
      .map(({ number }) => acknowledged.findIndex((point) => point.disk.changeCount > number))
    if (new Set(calls).size > 2 && !recorder.replayer.syncedFiles.has(node)) names.add(name)
  }
  return names
}

const withoutFiles = (disk: DiskState, unwanted: string): DiskState =>
  [...disk.paths()]
    .filter(({ name }) => name === unwanted)
    .reduce((rest, { directory, name }) => rest.setName(directory, name, undefined), disk)
