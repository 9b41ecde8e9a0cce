/** The files that a read-only view of a journal needs. */
import type { PinnedFiles } from '../../../base/files/index.ts'
import { CorruptionError } from '../../../base/index.ts'
import type { FoundJournal } from '../../journal/index.ts'
import type { ValueFile } from './change.ts'
import { ValueFiles, valueFileName } from './value-files.ts'

export function pinValues(
  pins: PinnedFiles,
  log: string,
  files: readonly ValueFile[],
  onMissing: (error: CorruptionError) => void,
): ValueFiles {
  const values = new ValueFiles(pins.directory, log)
  for (const value of files) {
    const file = valueFileName(value.number)
    if (!pins.pin(file)) onMissing(new CorruptionError({ log, file }, `${file} is missing`))
    // If no pin was left for the file, read the value into memory now. Otherwise the owner could replace it
    // during a pass over a long log, and do so again during every retry.
    else if (!pins.isPinned(file)) values.load(value)
  }
  return values
}

/** Returns the size of the tail and the sealed segments `needed`. */
export function sizesOf(
  { segment, end, segmentSummary }: FoundJournal,
  needed: readonly number[],
): { readonly fileBytes: number; readonly usedBytes: number } {
  const sealed = needed.flatMap((sequence) => segmentSummary.sealed.get(sequence) ?? [])
  return {
    fileBytes: sealed.reduce((sum, { fileBytes }) => sum + fileBytes, segment.bytes.length),
    usedBytes: sealed.reduce((sum, file) => sum + file.end, end),
  }
}
