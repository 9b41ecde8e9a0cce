import { test } from 'vitest'
import { casesToRun } from '../../support/repetitions.ts'
import { canFillDisk, type LargeRunOptions, runLarge } from './large-run.ts'
import { keyWorkload, logWorkload } from './workloads.ts'

const logStates = ['append', 'replace', 'trim', 'compact', 'vote', 'close']
const fullDiskStates = canFillDisk ? ['vote on a full disk', 'trim on a full disk'] : []

/** LMDB preallocates for its largest transaction, and each journal keeps segments of up to 32 MiB ready. */
const spaceOfLogs = { multiple: 3, fixedBytes: 128 * 2 ** 20 }
/** On files, it keeps several segments between checkpoints. On LMDB, it preallocates three pages for each changed key. */
const spaceOfState = { multiple: 3, fixedBytes: 384 * 2 ** 20 }

/** `scale` multiplies the data of the logs. */
export function largeRuns(scale: number) {
  return {
    '1,000 logs in one LMDB environment': {
      kind: 'LMDB logs',
      workload: (draw) =>
        logWorkload(draw, { logs: 1000, longestLog: 100_000, maxOtherLog: 700 * scale, canRetire: true }),
      states: [...logStates, ...fullDiskStates, 'retire', 'a tree of 3 levels', 'a tree of 4 levels'],
      space: spaceOfLogs,
    },
    '100 journals in one process': {
      kind: 'journals',
      workload: (draw) =>
        logWorkload(draw, { logs: 100, longestLog: 30_000, maxOtherLog: 1500 * scale, canRetire: false }),
      states: [...logStates, ...fullDiskStates],
      space: spaceOfLogs,
    },
    'a million keys on files': {
      kind: 'file state',
      workload: (draw) => keyWorkload(draw, 1_000_000),
      states: ['put', 'delete'],
      space: spaceOfState,
    },
    'a million keys on LMDB': {
      kind: 'LMDB state',
      workload: (draw) => keyWorkload(draw, 1_000_000),
      states: ['put', 'delete'],
      space: spaceOfState,
    },
  } satisfies Record<string, LargeRunOptions>
}

export const sharedJournalRun: LargeRunOptions = {
  kind: 'shared logs',
  workload: (draw) =>
    logWorkload(draw, { logs: 10_000, longestLog: 30_000, maxOtherLog: 30, canRetire: true }),
  states: [...logStates, ...fullDiskStates, 'retire'],
  // Besides the live data, it has up to nine files of at most 7 KiB for each log.
  space: { multiple: 3, fixedBytes: 9 * 10_000 * 7 * 1024 },
}

/** Defines a test for each kind of store, with `scale` times the data and the faults. */
export function defineLargeRuns(scale: number): void {
  const runs = casesToRun(
    Object.entries(largeRuns(scale)),
    ([, { kind }]) => scale === 1 && kind !== 'journals',
  )
  test.each(runs)(
    '%s keep every acknowledged write',
    (_, options) => runLarge({ ...options, passes: scale }),
    // Generous, because it only detects hangs and the machine may be busy.
    scale * 20 * 60_000,
  )
  if (!canFillDisk) test.skip('the runs also fill the disk (needs permission to mount)')
}
