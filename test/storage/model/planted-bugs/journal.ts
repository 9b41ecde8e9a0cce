/** The planted bugs of `src/storage/journal`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import { eventLoop, fullDisk, log, overlaps, shared, wholeCommits } from './common-tests.ts'

const shortOverlaps = ['overlaps', 'a log > loses nothing when a call overtakes a larger reserve'] as const
const usage = ['journal', 'disk usage'] as const
const discarded = ['journal', 'a discarded commit'] as const
const recycled = ['journal', 'a recycled segment'] as const
const descriptors = ['descriptors', 'a lack of descriptors'] as const
const oneFaultInLog = ['single-faults', 'the log survives'] as const

export const journalBugs: ModelBugs = {
  'promised space spent': [
    ['asynchronous-writes', 'overlapping writes'],
    'src/storage/journal/journal.ts',
    'this.prepareFlushSync()\n    return allocator.take(request)',
    'return allocator.take(request)',
  ],
  'segment filled on the event loop': [
    eventLoop,
    'src/storage/journal/journal.ts',
    'isSafe && this.canAllocateLater(fileBytes)',
    'false',
  ],
  'a segment is promised without its inode': [
    ['inodes', 'without inodes'],
    'src/storage/journal/journal.ts',
    'allocator.prepareExactly(fileBytes)',
    'true',
  ],
  'a failed fill counts as a coming segment': [
    ['inodes', 'without inodes'],
    'src/storage/journal/segment-allocator.ts',
    ' && !this.#hasFillFailed',
    '',
  ],
  'a segment is sealed during its write': [
    ['overlaps', 'a log > loses nothing when a call overtakes new segments'],
    'src/storage/journal/journal.ts',
    'this.#writing = segment',
    '',
  ],
  'copied files keep their shared blocks': [
    fullDisk,
    'src/storage/journal/stabilize-tail.ts',
    '  claimPreallocatedFiles(directory, found)',
    '',
  ],
  'a copied tail cannot return to the reserve': [
    fullDisk,
    'src/storage/journal/copied-store.ts',
    'Math.min(end, reserveBytes)',
    '0',
  ],
  'salvage applies the rest of a commit': [
    wholeCommits,
    'src/storage/journal/salvage.ts',
    'if (!startsCommit) continue',
    'if (offset < end) continue',
  ],
  'salvage keeps a torn tail': [
    wholeCommits,
    'src/storage/journal/salvage.ts',
    'if (offset > durableEnd) break',
    '',
  ],
  'shared descriptor': [
    log,
    'src/storage/journal/segment-file.ts',
    'writeFully(this.#forAsyncWrites',
    'writeFully(this.#forSyncWrites',
  ],
  'durable end not recorded': [
    log,
    'src/storage/journal/journal.ts',
    'this.#durableEnd.advance(segment.sequence, end)',
    '',
  ],
  'stray files deleted': [
    log,
    'src/storage/journal/claim-journal.ts',
    'filter(isTemporaryName)',
    "filter((name) => name.startsWith('new-'))",
  ],
  'erasure leaves no tag': [
    discarded,
    'src/storage/journal/record.ts',
    'view.setInt32(last - base + 12, tagOf(segment, last), true)',
    '',
  ],
  'appends use the reserve': [fullDisk, 'src/storage/journal/journal.ts', '!reserve.admits(priority) ||', ''],
  'reserve files of unequal size': [
    fullDisk,
    'src/storage/journal/reserve.ts',
    'path.stat()?.size !== this.#fileBytes',
    'false',
  ],
  'metadata outgrows the reserve': [
    fullDisk,
    'src/storage/journal/journal.ts',
    '|| reserve.fileBytes < reserveBytes',
    '',
  ],
  'segments ignore the summary size': [
    usage,
    'src/storage/journal/journal.ts',
    'this.#nextFile({ minBytes, preferredBytes, priority, isOptional }, durability)',
    '((this.#summaryBytes = 0), this.#nextFile({ minBytes, preferredBytes: minBytes, priority, isOptional }, durability))',
  ],
  'synchronous writes not durable': [
    log,
    'src/storage/journal/segment-file.ts',
    "openAsWriter(path, 'write-durable')",
    "openAsWriter(path, 'write')",
  ],
  'asynchronous writes not durable': [
    log,
    'src/storage/journal/segment-file.ts',
    "#forAsyncWrites = path.open('write-durable')",
    "#forAsyncWrites = path.open('write')",
  ],
  'allocation not flushed': [log, 'src/storage/journal/segment-file.ts', 'await file.flush()', '{}'],
  'segment name not flushed': [
    log,
    'src/storage/journal/segment-allocator.ts',
    '!this.#next?.isNameDurable',
    'false',
  ],
  'tail not rewritten': [
    log,
    'src/storage/journal/stabilize-tail.ts',
    'segment, durableBefore, tornEnd)',
    'segment, end, tornEnd)',
  ],
  'all segments share a seed': [
    recycled,
    'src/storage/journal/segment-header.ts',
    'return crc32(bytes, crc32(journalId, 0))',
    'return crc32(journalId, 0)',
  ],
  'a freed image is read': [
    recycled,
    'src/storage/journal/open-segment.ts',
    'segment.imageFrom = segment.end',
    '',
  ],
  'unwritten records are read from the file': [
    recycled,
    'src/storage/journal/journal.ts',
    'Math.min(to, open?.imageFrom ?? to)',
    'to',
  ],
  'torn records not erased': [discarded, 'src/storage/journal/stabilize-tail.ts', 'tornEnd > end', 'false'],
  'torn next segment not erased': [
    discarded,
    'src/storage/journal/stabilize-tail.ts',
    'nextTornEnd > 0',
    'false',
  ],
  'later records marked durable': [
    log,
    'src/storage/journal/journal.ts',
    'this.#markDurable(segment, to)',
    'this.#markDurable(segment, segment.end)',
  ],
  'segment deleted early': [
    log,
    'src/storage/journal/journal.ts',
    'this.whenDurable(() => this.#retire(sequence))',
    'this.#allocator.retire(sequence), this.#allocator.reclaim()',
  ],
  'record marks unflushed data as durable': [
    discarded,
    'src/storage/journal/journal.ts',
    'durableBefore: durableEnd',
    'durableBefore: offset',
  ],
  'partial commit accepted': [
    log,
    'src/storage/journal/commits.ts',
    "if (header.role === 'part') continue",
    '',
  ],
  'body checksum ignored': [
    log,
    'src/storage/journal/record.ts',
    'return checksumOf(segment, body, bodyEnd) ===',
    'return -1 !==',
  ],
  'a failed background flush of the directory is retried': [
    oneFaultInLog,
    'src/storage/journal/segment-allocator.ts',
    'this.#nameFlush = undefined\n        this.#failIfFlushFailed(error)',
    'this.#nameFlush = undefined',
  ],
  'a failed allocation for a visible commit is forgotten': [
    shortOverlaps,
    'src/storage/journal/journal.ts',
    'if (!isOutOfDescriptors(cause)) this.fail(cause)',
    '',
  ],
  'a pending allocation without a descriptor poisons the journal': [
    descriptors,
    'src/storage/journal/journal.ts',
    'if (!isOutOfDescriptors(cause)) this.fail(cause)',
    'this.fail(cause)',
  ],
  'a visible commit does not wait for descriptors': [
    descriptors,
    'src/storage/journal/journal.ts',
    'if (!isOutOfDescriptors(error)) throw error',
    'throw error',
  ],
  'a closed journal waits for descriptors': [
    overlaps,
    'src/storage/journal/journal.ts',
    'if (!this.#isWritable) return\n      // Unlike',
    '// Unlike',
  ],
  'a blocking commit is visible before the pending allocations are made': [
    descriptors,
    'src/storage/journal/journal.ts',
    "if (durability === 'blocking') this.prepareFlushSync()",
    '',
  ],
  'a failure to record the durable end is not reported': [
    oneFaultInLog,
    'src/storage/journal/durable-end.ts',
    'if (!this.#isStopped) this.#report',
    'if (false) this.#report',
  ],
  'shared journal: a pending truncation does not lower the durable index': [
    shared,
    'src/storage/journal/commit-group.ts',
    'Math.min(this.#newerIndex, index)',
    'this.#newerIndex',
  ],
  'shared journal: the group in flight counts as durable': [
    shared,
    'src/storage/journal/commit-group.ts',
    'this.#older?.isDurable === false',
    'false',
  ],
  'a rotation that runs out of memory leaves the journal usable': [
    ['allocations', 'a log survives'],
    'src/storage/journal/journal.ts',
    'this.fail(cause)\n      if (file !== this.#tail.file)',
    'if (file !== this.#tail.file)',
  ],
}
