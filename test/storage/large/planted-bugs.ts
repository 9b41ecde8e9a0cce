/** Bugs in the space accounting of LMDB. Each may cost an error on a full disk, but never data. */
import type { SourceEdit } from '../../support/mutation.ts'

const preallocator = 'src/storage/lmdb/preallocator.ts'

export const wrongEstimates = {
  'nothing is preallocated': [preallocator, 'return bytes - missingBytes', 'return Infinity'],
  'copied pages take no space': [preallocator, '4 * bytesToWrite(0)', '0'],
  'entries take no space': [preallocator, 'Math.min(4 * (bytes + 64), bytesToWrite(bytes))', '0'],
  'values take no space': [preallocator, 'return bytesPerKey + bytes', 'return 0'],
  'a group needs only the space of its last commit': [
    'src/storage/lmdb/environment.ts',
    'this.#stagedBytes + (estimate',
    '(estimate',
  ],
  'a group relies on the room that an earlier one found': [
    'src/storage/lmdb/environment.ts',
    'this.#staged.size === 0 || ',
    '',
  ],
  'every page is free': [preallocator, 'missingPages <= 0', 'true'],
  'the file seems twice as large': [
    preallocator,
    'fstatSync(this.#descriptor).size',
    '2 * fstatSync(this.#descriptor).size',
  ],
} as const satisfies Record<string, SourceEdit>

/**
 * The loss that this accounting once caused: a low estimate, a reserve that does not cover it, and zeros at the end
 * that the file had before.
 */
export const zerosOverPages: readonly SourceEdit[] = [
  [preallocator, 'reserveBytesPerDatabase = 2 * 4096', 'reserveBytesPerDatabase = 0'],
  [preallocator, '4 * bytesToWrite(0)', 'bytesToWrite(0)'],
  [preallocator, 'constants.O_WRONLY | constants.O_APPEND', 'constants.O_WRONLY'],
  [preallocator, 'fstatSync(this.#descriptor).size', '(this.size ??= fstatSync(this.#descriptor).size)'],
  [
    preallocator,
    'missingBytes -= writeSync(this.#descriptor, zeros)',
    '{ const bytes = writeSync(this.#descriptor, zeros, 0, zeros.length, this.size); this.size += bytes; missingBytes -= bytes }',
  ],
]

/** Bugs that lose no data, but waste space or leave the disk full. Each has the failure that it must cause. */
export const wastefulBugs = {
  'a closed log keeps its garbage': [
    [
      'src/storage/lmdb/collector.ts',
      'deletion = this.#findGarbage(',
      'deletion = loan.isTemporary ? undefined : this.#findGarbage(',
    ],
    /The files take/,
  ],
  'metadata that grows is deferred': [
    [
      'src/storage/log/lmdb/lmdb-backend.ts',
      "isFew && this.#priorityOf({ runs: [], meta }) === 'essential'",
      'isFew',
    ],
    /failed on a full disk/,
  ],
  'free pages do not count as room': [
    [preallocator, 'canReusePages &&', 'false &&'],
    /After a trim on a full disk/,
  ],
} as const satisfies Record<string, readonly [SourceEdit, RegExp]>
