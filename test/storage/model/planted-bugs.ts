/**
 * Bugs that the generated tests must find unaided. Plant one with `HOLDFAST_BUG='name' npx vitest run
 * test/storage/model/NAME.model`.
 */
import type { ModelBugs } from '../../support/model-bugs.ts'

const log = ['stores', 'the log matches'] as const
const raft = ['stores', 'the Raft storage matches'] as const
const eventLoop = ['asynchronous-writes', 'write and defer never flush'] as const
const paxos = ['stores', 'the Paxos storage matches'] as const
const durable = ['asynchronous-writes', 'durable entry survives'] as const
const lmdbLog = ['lmdb-log', 'read their staged commits'] as const
const lmdbRecords = 'src/storage/lmdb/log-records.ts'
const lmdbCollector = 'src/storage/lmdb/collector.ts'
const valueFiles = 'src/storage/log/commits/value-files.ts'
const overlaps = ['overlaps', 'a log loses nothing when a call overtakes value files'] as const
const shortOverlaps = ['overlaps', 'a log loses nothing when a call overtakes a larger reserve'] as const
const snapshots = ['stores', 'the snapshot store matches'] as const
const retention = ['retention', 'removal spares'] as const
const reads = ['journal', 'a read returns'] as const
const replaced = ['old-segments', 'corruption in an old segment'] as const
const wholeCommits = ['journal', 'salvage applies exactly'] as const
const manyRanges = ['journal', 'replacements that split'] as const
const fullDisk = ['journal', 'a full disk never blocks'] as const
const usage = ['journal', 'disk usage'] as const
const discarded = ['journal', 'a discarded commit'] as const
const recycled = ['journal', 'a recycled segment'] as const
const failures = ['failures', 'a failure is reported once'] as const
const descriptors = ['descriptors', 'a lack of descriptors'] as const
const shared = ['shared-journal', 'the logs of a shared journal'] as const
const logIndex = ['segment-index', 'no index costs a log'] as const
const sharedIndex = ['segment-index', 'no index costs a shared journal'] as const
const rewrittenIndex = ['segment-index', 'a rewrite loses nothing'] as const
const copies = ['segment-index', 'an original is given up'] as const
const locateEntries = 'src/storage/log/shared/locate-entries.ts'
const paxosCluster = ['paxos-cluster', 'no chosen entry is lost'] as const
const paxosHistories = ['../paxos/paxos-histories', 'an engine can start'] as const
const installationTurn = ['../paxos/installation-turn', 'no append comes between'] as const
const paxosSnapshotKinds = ['paxos-compaction', 'changes between kinds'] as const
const groups = ['groups', 'no group sees'] as const
const oneFaultInLog = ['single-faults', 'the log survives'] as const
const oneFaultInSnapshot = ['single-faults', 'the snapshot store survives'] as const
const follower = (scenario: string) => ['follower', `every fault in ${scenario}`] as const
const paxosFollower = (scenario: string) => ['paxos-follower', `every fault in ${scenario}`] as const
const snapshotCalls = 'src/storage/snapshots/snapshot-calls.ts'
const raftInstallation = 'src/storage/raft/installation.ts'
const paxosChecks = 'src/storage/paxos/check-operations.ts'
const paxosCoverage = 'src/storage/paxos/coverage.ts'
const paxosCore = 'src/storage/paxos/core.ts'
const paxosBatches = 'src/storage/paxos/batches.ts'
const paxosRecovery = 'src/storage/paxos/recovery.ts'
const paxosSnapshotCalls = 'src/storage/paxos/snapshot-calls.ts'
const paxosStorage = 'src/storage/paxos/paxos-storage.ts'
const applier = 'src/state/applier.ts'
const pipelined = (writer: string) => ['rejected-writes', `no entry of ${writer} takes`] as const
const carelessFollower = ['rejected-writes', 'ignores rejections'] as const
const staleEntry = 'src/storage/raft/stale-entries.ts'
const view = (backend: string) => ['views', `a view of ${backend} calls`] as const

export const plantedBugs: ModelBugs = {
  // Each of these reverts the fix of a real bug.
  'an append follows a rejected one': [
    pipelined('a plain log'),
    'src/storage/log/stored-log.ts',
    'if (runs.length > 0) this.#undelivered',
    'if (false) this.#undelivered',
  ],
  'a save follows a rejected one': [
    pipelined('Raft'),
    'src/storage/raft/core.ts',
    'if (changed.suffix?.entries.length) this.undelivered',
    'if (false) this.undelivered',
  ],
  'a rejection counts as delivered before anyone awaits it': [
    pipelined('Paxos'),
    'src/base/when-awaited.ts',
    'void nextTurn().then(resolve)',
    'resolve()',
  ],
  'entries follow a stale one': [carelessFollower, staleEntry, 'if (suffix?.entries.length)', 'if (false)'],
  'a stale entry is committed': [carelessFollower, staleEntry, 'if (index >= stale.index)', 'if (false)'],
  'a view calls every entry durable': [
    view('a journal'),
    'src/storage/log/single/log-content.ts',
    'if (commit.last.end > found.provenEnd)',
    'if (false)',
  ],
  'a view of a shared journal calls every entry durable': [
    view('a shared journal'),
    'src/storage/log/shared/shared-content.ts',
    'last.end <= provenEnd',
    'true',
  ],
  'a Paxos batch goes on after a failed system call': [
    paxos,
    paxosBatches,
    'if (failure === undefined) return',
    'return',
  ],
  'a Paxos batch goes on after a failpoint': [
    ['stores', 'LMDB Paxos storage matches'],
    paxosBatches,
    'if (failure === undefined) return',
    'return',
  ],
  'the close of a file state hides a failed flush': [
    ['stores', 'file state machine matches'],
    'src/state/kv/file-state/files-backend.ts',
    'this.#journal.abort()\n      throw error',
    'this.#journal.abort()',
  ],
  'the close of an LMDB state hides a failed flush': [
    ['more-stores', 'LMDB state machine matches'],
    'src/state/kv/lmdb-state/buffered-backend.ts',
    '!== undefined) await this.flush()',
    '!== undefined) await this.flush().catch(() => undefined)',
  ],
  'the close of a log hides a failed flush': [
    log,
    'src/storage/log/stored-log.ts',
    'if (!isPoisoned) throw error',
    '',
  ],
  'cached hard state returned': [
    raft,
    'src/storage/raft/raft-storage.ts',
    'hardState && { ...hardState }',
    'hardState',
  ],
  'cached term start returned': [
    raft,
    'src/storage/raft/raft-log.ts',
    '{ ...firstOfTerm(state, index) }',
    'firstOfTerm(state, index)',
  ],
  'a lost deferred operation is not counted': [
    failures,
    'src/storage/log/log-reporter.ts',
    '[...carried, ...partsOf(write)]',
    'partsOf(write)',
  ],
  'a refused write is counted': [
    failures,
    'src/storage/log/log-reporter.ts',
    'if (!wasRefused) held.push',
    'held.push',
  ],
  'each layer counts a failure': [
    failures,
    'src/base/observer.ts',
    'markReported(observer, error, origin)\n',
    '\n',
  ],
  'older Paxos snapshot accepted': [paxos, paxosChecks, 'index >= compactedIdx', 'true'],
  'round accepted below the promise': [
    paxos,
    paxosChecks,
    "checkKeepsPromise(stored, 'accept', acceptedRound)",
    '',
  ],
  'decided stop sign replaced': [paxos, paxosChecks, 'decided === undefined', 'true'],
  'Paxos reads a gap as no entries': [
    paxos,
    paxosStorage,
    'if (this.#core.isStrict) this.#checkRead(from, to, stored.length > 0 || from === to)',
    '',
  ],
  'Paxos reads entries that a snapshot has replaced': [
    paxos,
    paxosCore,
    'isReplaced ? compactedIndex : firstIndex',
    'firstIndex',
  ],
  'empty Paxos sync accepted beyond the end': [
    paxos,
    paxosChecks,
    ' || !followsStopsign(stored, ops, op.from)',
    '',
  ],
  'empty Paxos sync refused after a stop sign': [
    paxos,
    paxosChecks,
    '!followsStopsign(stored, ops, op.from)',
    'true',
  ],
  'uncovered Paxos trim accepted': [
    paxos,
    paxosCoverage,
    'Math.max(skippedUpTo, trimmedUpTo)',
    'skippedUpTo',
  ],
  'uncovered Paxos skip accepted': [paxos, paxosCoverage, 'Math.max(skippedUpTo, ', 'Math.max(0, '],
  'an old Paxos snapshot covers every later trim': [
    paxos,
    paxosCoverage,
    'before !== unknownSnapshotIdx || !usesSnapshot',
    'true',
  ],
  'a new Paxos snapshot keeps the index of the old one': [
    paxos,
    paxosCoverage,
    'change === undefined ? stored.snapshotIdx() : unknownSnapshotIdx',
    'stored.snapshotIdx() ?? unknownSnapshotIdx',
  ],
  'a repeated Paxos compaction covers the next trim': [
    ['paxos-compaction', 'in separate calls'],
    paxosCoverage,
    "ops.some((op) => op.kind === 'trim')",
    'trimmedUpTo > 0',
  ],
  'Paxos log shortened within a round': [paxos, paxosChecks, 'length >= storedLength', 'true'],
  'a repeated accept message counts as a new round': [
    paxos,
    paxosChecks,
    'compareBallots(newRound, accepted) > 0',
    'compareBallots(newRound, accepted) >= 0',
  ],
  'old round takes entries after a higher promise': [
    paxos,
    paxosChecks,
    'lastWrite >= 0 && !decidesAll',
    'false',
  ],
  'decided entries refused after a higher promise': [
    paxos,
    paxosChecks,
    'lastWrite >= 0 && !decidesAll',
    'lastWrite >= 0',
  ],
  'a decided piece erases the accepted entries that follow it': [
    paxos,
    paxosChecks,
    'stored.conflictsWith(op.from, op.entries)',
    'true',
  ],
  'batch leaves a snapshot deferred': [
    ['asynchronous-writes', 'receives snapshots'],
    paxosBatches,
    'if (this.#hasDeferredSnapshot)',
    'if (false)',
  ],
  'a deferred compaction counts as durable': [
    log,
    'src/storage/log/stored-log.ts',
    'logBounds.nextIndex(this.#staged)',
    'Infinity',
  ],
  'a staged compaction counts as durable': [durable, 'src/storage/log/backend.ts', 'nextIndex(before), ', ''],
  'a conflicting snapshot counts as durable': [
    durable,
    'src/storage/raft/core.ts',
    'from: boundary.index,',
    'from: boundary.index + 1,',
  ],
  'a discarded entry counts as durable': [
    durable,
    'src/storage/raft/core.ts',
    'committedIndex(before)',
    'Infinity',
  ],
  'purged prefix not skipped': [raft, 'src/storage/raft/raft-state.ts', 'skipPurged(state, batch)', 'batch'],
  'repeated flush does not wait': [
    ['asynchronous-writes', 'a plain log acknowledges'],
    'src/storage/log/stored-log.ts',
    'if (this.#isDurable) return Promise.resolve()\n',
    'if (this.flushedCount === this.#reporter.stagedCount) return Promise.resolve()\nthis.flushedCount = this.#reporter.stagedCount\n',
  ],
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
  'value flushed on the event loop': [
    eventLoop,
    'src/storage/log/commits/commit-writer.ts',
    'journal.canAllocateLater(value.length)',
    'false',
  ],
  'background value not flushed': [eventLoop, valueFiles, 'await file.flush()', ''],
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
    ['overlaps', 'a log loses nothing when a call overtakes new segments'],
    'src/storage/journal/journal.ts',
    'this.#writing = segment',
    '',
  ],
  'stale read cursor': [
    reads,
    'src/storage/log/commits/last-record.ts',
    'record?.range !== range',
    'record === undefined',
  ],
  'entries are views of the read buffer': [
    reads,
    'src/storage/log/visible-entries.ts',
    '(bytes) => new Uint8Array(bytes)',
    '(bytes) => bytes',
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
  'a scan indexes replaced entries': [
    reads,
    'src/storage/log/single/entry-reader.ts',
    'const segment = this.#readSegment(sequence, startOffset, endOffset)\n    const sparseIndex = new SparseIndex()\n    let next: number | undefined\n    for (const header of recordHeadersIn(segment, startOffset, endOffset))',
    'const segment = this.#readSegment(sequence, 128, endOffset)\n    const sparseIndex = new SparseIndex()\n    let next: number | undefined\n    for (const header of recordHeadersIn(segment, 128, endOffset))',
  ],
  'a corrupt length hides later records': [
    replaced,
    'src/storage/log/single/entry-reader.ts',
    ' ?? searchPastCorruption(region, from, index)',
    '',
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
  'salvage reads records of a damaged commit': [
    wholeCommits,
    'src/storage/log/single/corrupt-log.ts',
    'content.entries.endRange()',
    '{}',
  ],
  'replacements outgrow the reserve': [
    manyRanges,
    'src/storage/log/commits/summary-budget.ts',
    "priority === 'replacement'",
    'false',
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
  'values deleted before the tail is durable': [
    log,
    'src/storage/log/single/open-log.ts',
    'const journal: Journal =',
    'values.removeOrphans(content.meta.values()); const journal: Journal =',
  ],
  'stray file names parsed': [
    log,
    'src/base/files/numbered-name.ts',
    'Number.isSafeInteger(number) && number > 0 && name === numberedName(prefix, number)',
    'name.startsWith(prefix)',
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
  'large values deferred': [
    fullDisk,
    'src/storage/log/stored-log.ts',
    '!this.#backend.canDefer(meta)',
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

  'LMDB flush commits nothing': [
    lmdbLog,
    'src/storage/log/lmdb/lmdb-backend.ts',
    'this.#staged !== staged',
    'true',
  ],
  'LMDB keeps truncated entries staged': [
    lmdbLog,
    'src/storage/log/lmdb/batch.ts',
    'truncateFrom < this.bounds.end',
    'false',
  ],
  'LMDB shows stale entries in a hole': [
    lmdbLog,
    'src/storage/log/lmdb/lmdb-backend.ts',
    'batch.keptEnd))',
    '[...batch.entries.keys()][0] ?? end))',
  ],
  'LMDB forgets its stale entries': [
    lmdbLog,
    lmdbRecords,
    'staleEnd: readU64(bytes, 32)',
    'staleEnd: readU64(bytes, 16)',
  ],
  'LMDB keeps the later chunks of a shorter value': [
    lmdbLog,
    'src/storage/log/lmdb/lmdb-backend.ts',
    'removeLaterChunks(database, key)',
    '',
  ],
  'LMDB collects the first live entry': [
    lmdbLog,
    lmdbCollector,
    '(0, bounds.first)',
    '(0, bounds.first + 1)',
  ],
  'LMDB collects stale entries after they are replaced': [
    lmdbLog,
    'src/storage/lmdb/environment.ts',
    'collection?.write()\n        work?.()',
    'work?.()\n        collection?.write()',
  ],
  'LMDB forgets its garbage in a restart': [lmdbLog, lmdbCollector, 'record.hasGarbage', 'false'],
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
    'return crc32(bytes, crc32(journalId))',
    'return crc32(journalId)',
  ],
  'the read cursor outlives its buffer': [
    reads,
    'src/storage/log/single/open-log.ts',
    'onIdle: () => content.resetReadCursor(),',
    '',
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
  'short synchronous write': [
    log,
    'src/base/files/read-write.ts',
    'while (written < bytes.length)',
    'while (false)',
  ],
  'short asynchronous write': [log, 'src/base/files/read-write.ts', 'rest = skip(rest, count)', 'rest = []'],
  'value file not flushed': [log, valueFiles, "if (flush === 'blocking') file.flushSync()", ''],
  'a blocking flush skips the pending value files': [
    log,
    valueFiles,
    'file.flushSync()\n      })\n      undurable',
    '})\nundurable',
  ],
  'value file name not flushed': [
    log,
    valueFiles,
    'flushDirectorySync(this.#directory)\n    this.#undurable.clear()',
    'this.#undurable.clear()',
  ],
  'a background flush skips the names of the value files': [
    log,
    valueFiles,
    'await flushDirectory(this.#directory)',
    '',
  ],
  'a blocking flush trusts the first write of a value': [
    overlaps,
    valueFiles,
    'writeFullySync(file, unflushed, 0)',
    '',
  ],
  'a partial takeover of the value files counts as complete': [
    overlaps,
    valueFiles,
    'file.flushSync()\n      })\n      undurable.unflushed = undefined',
    'file.flushSync()\n})\nfor (const each of this.#undurable.values()) each.unflushed = undefined',
  ],
  'snapshots removed before the log is flushed': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'await this.#log.flush()',
    '',
  ],
  'snapshots below the purge boundary kept': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'this.#isPurged(found.id) || ',
    '',
  ],
  'retain trusts the newest snapshot': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'survivor === undefined || survivor === verified',
    'true',
  ],
  'remove trusts the surviving snapshot': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'if (survivor === verified) break',
    'break',
  ],
  'overlapping removals rely on each other': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'for (const id of ids) this.#hiddenIds.add(id)',
    '',
  ],
  'snapshot chunk not copied': [
    snapshots,
    'src/storage/snapshots/snapshot-writer.ts',
    'super.write(copyChunk(chunk)',
    'super.write(chunk',
  ],
  'snapshot membership not copied': [
    snapshots,
    'src/storage/snapshots/snapshot-info.ts',
    "copyBytes('membership', membership)",
    'membership',
  ],
  'snapshot reader shares its metadata': [
    snapshots,
    'src/storage/snapshots/snapshot-reader.ts',
    'structuredClone(info)',
    'info',
  ],
  'asynchronous directory flush skipped': [
    snapshots,
    'src/base/files/flush.ts',
    'await directory.flush()',
    '',
  ],
  'value file deleted early': [
    log,
    'src/storage/log/commits/commit-writer.ts',
    'journal.whenDurable(() => values.remove(file))',
    'values.remove(file)',
  ],
  'a replacement extends the truncated range': [
    log,
    'src/storage/log/single/entry-index.ts',
    'this.endRange()',
    '{}',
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
  'a failed intermediate flush is ignored': [
    oneFaultInSnapshot,
    'src/base/files/growing-file.ts',
    'this.#bytes\n      await this.#file.flush()',
    'this.#bytes\n      await this.#file.flush().catch(() => undefined)',
  ],
  'a later deferred write hides the snapshot of a batch': [
    ['asynchronous-writes', 'receives snapshots'],
    paxosBatches,
    'this.#hasDeferredSnapshot ||=',
    'this.#hasDeferredSnapshot =',
  ],
  'an older snapshot is accepted just below the first entry': [
    ['paxos-compaction', 'in separate calls'],
    paxosChecks,
    'compactedIdx < firstIndex',
    'compactedIdx + 1 < firstIndex',
  ],
  'shared journal: a truncation keeps the generation': [
    shared,
    'src/storage/log/shared/log-state.ts',
    'if (truncateFrom < this.#bounds.end) this.#generation += 1',
    '',
  ],
  'shared journal: the summary forgets the generation': [
    shared,
    'src/storage/log/shared/log-state.ts',
    'log.#generation = bytes.readUIntLE(counterBytes, counterBytes)',
    '',
  ],
  'shared journal: the summary forgets the next log ID': [
    shared,
    'src/storage/log/shared/shared-content.ts',
    'this.#nextId = summary.readUIntLE(4, counterBytes)',
    'this.#nextId = 0',
  ],
  'shared journal: a damaged segment is deleted': [
    shared,
    locateEntries,
    'if (segment.isDamaged) segment.liveRecords += 1',
    '',
  ],
  'shared journal: an unverified record is located': [
    shared,
    'src/storage/log/shared/index-rows.ts',
    'if (!hasIntactBody(stored, header)) continue',
    '',
  ],
  'shared journal: a copy has the current generation': [
    shared,
    'src/storage/log/shared/rewriter.ts',
    'logId: log.id, generation }',
    'logId: log.id, generation: log.generation }',
  ],
  'shared journal: recovery does not sort the copies': [
    shared,
    locateEntries,
    'index.keepNewestCopies()',
    '[]',
  ],
  'shared journal: the index keeps the location of an original': [
    shared,
    'src/storage/log/shared/rewriter.ts',
    'log.records.set(row, copy)',
    '',
  ],
  'shared journal: a rewrite skips a partly trimmed record': [
    shared,
    'src/storage/log/shared/read-copies.ts',
    'Math.max(from, range.from)',
    'from',
  ],
  'shared journal: a copy begins with trimmed entries': [
    shared,
    'src/storage/log/shared/records.ts',
    'from - written.from',
    '0',
  ],
  'shared journal: a segment is freed with one live record': [
    shared,
    'src/storage/log/shared/segments.ts',
    'segment.liveRecords > 0 ||',
    'segment.liveRecords > 1 ||',
  ],
  'shared journal: a rewrite cannot use the reserve': [
    shared,
    'src/storage/log/shared/rewriter.ts',
    'if (!this.#rewriteIntoReserve(victims)) throw error',
    'throw error',
  ],
  'shared journal: deferred trims of other logs are not staged': [
    shared,
    'src/storage/log/shared/shared-writer.ts',
    'this.stageDeferred()\n',
    '',
  ],
  'shared journal: no rewrites in the background': [
    shared,
    'src/storage/log/shared/rewriter.ts',
    'void this.#shrinkInBackground()',
    'return',
  ],
  'shared journal: a pending truncation does not lower the durable index': [
    shared,
    'src/storage/journal/commit-group.ts',
    'Math.min(this.#newerIndex, index)',
    'this.#newerIndex',
  ],
  'shared journal: an aborted log reopens with staged commits': [
    shared,
    'src/storage/log/shared/shared-journal.ts',
    "shared.flushSync(writer, 'open')",
    'void 0',
  ],
  'groups: a new group gets the ID of a removed one': [
    groups,
    'src/storage/log/shared/shared-content.ts',
    'this.#byId.delete(log.id)',
    'this.#byId.delete(log.id)\n    if (this.#nextId === log.id + 1) this.#nextId = log.id',
  ],
  'shared journal: a rewrite skips a stripe with one live record': [
    shared,
    'src/storage/log/shared/segments.ts',
    'stripes[first] === 0',
    'stripes[first] <= 1',
  ],
  'shared journal: the group in flight counts as durable': [
    shared,
    'src/storage/journal/commit-group.ts',
    'this.#older?.isDurable === false',
    'false',
  ],
  'index: a log trusts a wrong one': [
    logIndex,
    'src/storage/log/single/entry-reader.ts',
    'if (sparseIndex.isHint)',
    'if (false)',
  ],
  'index: a log uses the rows of replaced entries': [
    logIndex,
    'src/storage/log/single/entry-index.ts',
    'offset >= startOffset && offset < endOffset',
    'offset < endOffset',
  ],
  'index: it proves that an entry is absent': [
    sharedIndex,
    locateEntries,
    'incomplete !== undefined || all.some',
    'all.some',
  ],
  'index: rows may overlap': [sharedIndex, locateEntries, 'hasOverlap ||= from < end', ''],
  'index: a copy is not verified': [
    copies,
    locateEntries,
    'segments.get(record.sequence)?.isFromIndex',
    'false',
  ],
  'index: a read does not verify the log in the label': [
    sharedIndex,
    'src/storage/log/shared/records.ts',
    'written.logId !== live.logId || written.generation !== live.generation',
    'false',
  ],
  'index: a read does not verify the entries in the label': [
    sharedIndex,
    'src/storage/log/shared/records.ts',
    'from !== record.from || to !== record.to',
    'false',
  ],
  'index: a read trusts a wrong one': [
    sharedIndex,
    'src/storage/log/shared/shared-content.ts',
    'this.#deps.discardIndexesIfWrong?.(this.segments.of(record))',
    'false',
  ],
  'index: a rewrite trusts a wrong one': [
    rewrittenIndex,
    'src/storage/log/shared/rewriter.ts',
    'discardIndexesIfWrong(content, journal, segment)',
    'false',
  ],
  'index: a copy may have fewer entries than its original': [
    rewrittenIndex,
    'src/storage/log/shared/records.ts',
    'from !== record.from || to !== record.to',
    'from !== record.from || to < record.to',
  ],
  'index: recovery forgets the rows of the tail': [
    sharedIndex,
    locateEntries,
    'content.segments.tailIndex.append(tail.rows)',
    '',
  ],
  'groups: the files are deleted before the log': [
    groups,
    'src/storage/log/shared/shared-journal.ts',
    'groups.assertStateClosed(id)',
    'groups.delete(id)',
  ],
  'groups: a removal leaves the files': [
    groups,
    'src/storage/log/shared/shared-journal.ts',
    'groups.delete(id)',
    '',
  ],
  'groups: an open leaves the files of a removed group': [
    groups,
    'src/storage/log/shared/group-directories.ts',
    'for (const id of this.#removedIds) this.delete(id)',
    '',
  ],
  'groups: a purge relies on an unflushed snapshot': [
    groups,
    'src/storage/raft/raft-storage.ts',
    'this.snapshots.flushSync(newest.id)',
    'void 0',
  ],
  'groups: a snapshot is read without a flush': [
    groups,
    'src/storage/snapshots/snapshot-reader.ts',
    'await deps.flush()',
    '',
  ],
  'groups: a snapshot is published in an unflushed directory': [
    groups,
    'src/storage/snapshots/snapshot-writer.ts',
    'await this.#deps.flushParents()',
    '',
  ],
  'shared journal: a removal is not flushed': [
    shared,
    'src/storage/log/shared/shared-writer.ts',
    'this.flushSync(writer, call.operation)\n  }',
    '}',
  ],
  'follower: entries are applied before their flush': [
    follower('overlapping calls'),
    'src/state/applied-log.ts',
    'index > storage.durable.index',
    'false',
  ],
  'follower: a start does not count the stored entries': [
    follower('a later compaction'),
    applier,
    'this.#at.index < this.#committedIndex',
    'false',
  ],
  'follower: the SHA-256 is not compared': [
    follower('sources that fail'),
    'src/storage/snapshots/snapshot-writer.ts',
    'info.sha256 !== sha256',
    'false',
  ],
  'follower: the term of a snapshot is not saved first': [
    follower('an installation'),
    raftInstallation,
    'state: withTermOf(state, meta)',
    'state',
  ],
  'follower: a compaction makes no room': [
    follower('a later compaction'),
    snapshotCalls,
    'await this.#keepOnly(previous, meta.index)',
    '',
  ],
  'follower: a compaction purges through the new snapshot': [
    follower('the first compaction'),
    snapshotCalls,
    'if (!keepPrevious) await this.#keepOnly',
    'await this.#keepOnly',
  ],
  'follower: snapshots are written at the same time': [
    follower('a stalled transfer'),
    snapshotCalls,
    'readonly #turns = new Mutex()',
    'get #turns() { return new Mutex() }',
  ],
  'follower: an installation is acknowledged before its flush': [
    follower('a duplicate snapshot'),
    raftInstallation,
    'await core.log.flush({ operation })',
    '',
  ],
  'follower: a duplicate is acknowledged before its entries are durable': [
    follower('a duplicate snapshot'),
    snapshotCalls,
    'await this.#log.flush()\n      return',
    'return',
  ],
  'follower: an overtaken snapshot stays': [
    follower('entries that overtake'),
    snapshotCalls,
    'if (!isInstalled)',
    'if (false)',
  ],
  'follower: an unreadable snapshot is reported as missing': [
    follower('an installation'),
    'src/storage/snapshots/snapshot-store.ts',
    'if (failure !== undefined) throw failure',
    '',
  ],
  'follower: a recovery reads the snapshots twice': [
    follower('a restore at the start'),
    'src/storage/snapshots/recovery.ts',
    'candidates = inspected',
    'candidates = store.inspectAll()',
  ],
  'follower: the files that an error has left take the room of a snapshot': [
    follower('a later compaction'),
    'src/storage/snapshots/snapshot-store.ts',
    'this.#removeLeftovers()',
    '',
  ],
  'Paxos follower: an installation does not raise the promise': [
    paxosFollower('an installation over'),
    paxosSnapshotCalls,
    'promised !== undefined && compareBallots(promised, ballot) > 0 ? promised : ballot',
    'promised ?? ballot',
  ],
  'Paxos follower: the promise is raised after the installation': [
    paxosFollower('an installation over'),
    paxosSnapshotCalls,
    'core.write(paxosAtomicWriteName, plan(), {',
    'core.write(paxosAtomicWriteName, plan().slice(1)); core.log.flushSync(); core.write(paxosAtomicWriteName, plan().slice(0, 1), {',
  ],
  'Paxos follower: the promise is read before the transfer': [
    paxosFollower('a higher promise'),
    paxosSnapshotCalls,
    'const plan = (): PaxosOp<T, S>[] => {',
    'let first: PaxosOp<T, S>[] | undefined; const plan = () => (first ??= planNow()); const planNow = (): PaxosOp<T, S>[] => {',
  ],
  'Paxos follower: an installation sets the accepted round': [
    paxosFollower('a duplicate snapshot'),
    paxosSnapshotCalls,
    "{ kind: 'setPromise', ballot: promise },",
    "{ kind: 'setPromise', ballot: promise }, { kind: 'setAcceptedRound', ballot: promise },",
  ],
  'Paxos follower: an installation drops the later entries': [
    paxosFollower('an installation below'),
    paxosCore,
    'const logOps = this.#prepare(operation, ops, packer)',
    "const logOps = this.#prepare(operation, ops, packer); if (options.commit) logOps.push({ kind: 'replaceSuffix', from: ops[1].index, entries: this.#pack([], packer) })",
  ],
  'Paxos follower: an installation is acknowledged before its flush': [
    paxosFollower('a duplicate snapshot'),
    paxosSnapshotCalls,
    "core.isStrict ? 'blocking' : 'background'",
    "'background'",
  ],
  'Paxos follower: a duplicate is acknowledged before its entries are durable': [
    paxosFollower('a duplicate snapshot'),
    snapshotCalls,
    'await this.#log.flush()\n      return',
    'return',
  ],
  'Paxos follower: a stop sign stays when a snapshot passes it': [
    paxosFollower('an installation that passes'),
    paxosSnapshotCalls,
    'index > core.log.nextIndex &&',
    'false &&',
  ],
  'Paxos follower: a snapshot that ends before a stop sign clears it': [
    paxosFollower('an installation that passes'),
    paxosSnapshotCalls,
    'index > core.log.nextIndex &&',
    'index >= core.log.nextIndex &&',
  ],
  'Paxos follower: a recovery does not raise the decided index': [
    paxosFollower('a state that is ahead'),
    paxosRecovery,
    'raiseDecidedIdx(core, replayFrom)',
    '',
  ],
  'Paxos follower: a recovery restores a snapshot that is not installed': [
    paxosFollower('an installation below'),
    paxosRecovery,
    'canInstall: () => false',
    'canInstall: () => true',
  ],
  'Paxos follower: a trim is not checked': [
    paxosFollower('a trim up to the state'),
    paxosCoverage,
    'if (needed > covered)',
    'if (false)',
  ],
  'Paxos follower: a trim relies on a snapshot that is not installed': [
    paxosFollower('a start beside'),
    paxosCoverage,
    'describeTermlessLog({ name, firstIndex, nextIndex }, decidedIdx).contains',
    '() => true',
  ],
  'a Paxos trim relies on an unflushed snapshot': [
    ['paxos-compaction', 'relies only on a durable file'],
    paxosCoverage,
    'snapshots.flushSync(newest.id)',
    'void 0',
  ],
  'a rotation that runs out of memory leaves the journal usable': [
    ['allocations', 'a log survives'],
    'src/storage/journal/journal.ts',
    'this.fail(cause)\n      if (file !== this.#tail.file)',
    'if (file !== this.#tail.file)',
  ],
  'a key-value store flushes half of a batch': [
    ['allocations', 'a key-value store in LMDB survives'],
    'src/state/kv/lmdb-state/buffered-backend.ts',
    "this.#failure = toInDoubtError({ log: this.name, operation: 'apply' }, cause)",
    'throw cause',
  ],
  'half of a staged commit stays in the LMDB batch': [
    ['allocations', 'an LMDB log survives'],
    'src/storage/log/lmdb/lmdb-backend.ts',
    '          throw environment.poison(transaction, cause)',
    'throw cause',
  ],
  'Paxos cluster: an installation moves the log before its flush': [
    paxosCluster,
    paxosSnapshotCalls,
    'commit: async (received) => {',
    "commit: async () => { core.write(paxosAtomicWriteName, plan(), { commit: 'background' }); await core.log.flush() }, unused: async (received) => {",
  ],
  'a Paxos installation resolves only once its call has ended': [
    installationTurn,
    paxosSnapshotCalls,
    'resolve(toPaxosInfo(received))',
    '',
  ],
  'a Paxos installation resolves after the batch whose flush it has taken over': [
    installationTurn,
    paxosSnapshotCalls,
    'core.batches.noteInstallation()',
    'void 0',
  ],
  'a Paxos installation shares its turn with other callers': [
    installationTurn,
    paxosSnapshotCalls,
    'needsOwnTurn: core.isStrict',
    'needsOwnTurn: false',
  ],
  'Paxos cluster: a decided index does not wait for the round in its write': [
    paxosCluster,
    paxosBatches,
    'return raisesDecided || ',
    'return ',
  ],
  'Paxos cluster: a decided index does not wait for a later round in its batch': [
    paxosCluster,
    paxosBatches,
    'this.#batch?.hasDecided === true',
    'false',
  ],
  'Paxos cluster: a decided index does not wait for an earlier round': [
    paxosCluster,
    paxosBatches,
    'this.#undurableBallot !== undefined',
    'false',
  ],
  'Paxos cluster: a recovery leaves a snapshot that is not installed': [
    paxosCluster,
    paxosRecovery,
    'await removeUninstalled(core, calls, options)',
    'void 0',
  ],
  'a Paxos state machine is attached after the recovery': [
    paxosSnapshotKinds,
    paxosStorage,
    'this.#recoveries > 0',
    'false',
  ],
  'getSnapshot hides a trim if the log has no snapshot': [
    paxosSnapshotKinds,
    paxosStorage,
    'this.#core.snapshotIdx() ?? 0',
    'this.#core.snapshotIdx() ?? Infinity',
  ],
  'a snapshot in the log outlives the file that passes it': [
    paxosSnapshotKinds,
    paxosCore,
    'if (deletesSnapshot)',
    'if (false)',
  ],
  'a file deletes a snapshot in the log that is as new': [
    paxosSnapshotKinds,
    paxosSnapshotCalls,
    '(core.snapshotIdx() ?? index) < index',
    '(core.snapshotIdx() ?? index) <= index',
  ],
  'allowUncoveredTrims does not allow a jump': [
    paxosHistories,
    paxosCoverage,
    '? undecidedSkip :',
    '? skippedUpTo :',
  ],
  'a stop sign is judged by the accepted round': [
    paxosHistories,
    paxosChecks,
    'stored.acceptedRound()?.configId ?? -1,\n',
    'stored.acceptedRound()?.configId ??\n',
  ],
  'a Paxos read ignores maxBytes': [
    paxosHistories,
    paxosStorage,
    'this.#log.read(from, to, limit)',
    'this.#log.read(from, to)',
  ],
  'a malformed ballot is compared': [
    ['../paxos/paxos-histories', 'ballots compare'],
    'src/storage/paxos/ballot.ts',
    "checkComparable('right', right)",
    '',
  ],
  'Paxos cluster: a late message shortens the log': [
    paxosCluster,
    'src/storage/paxos/check-operations.ts',
    'length >= storedLength',
    'true',
  ],
  'Paxos cluster: an old round takes entries': [
    paxosCluster,
    'src/storage/paxos/check-operations.ts',
    'lastWrite >= 0 &&',
    'false &&',
  ],
  'Paxos cluster: an empty message from beyond the end is accepted': [
    paxosCluster,
    'src/storage/paxos/check-operations.ts',
    ' || !followsStopsign(stored, ops, op.from)',
    '',
  ],
  'Paxos cluster: a trim needs no cover': [
    paxosCluster,
    'src/storage/paxos/coverage.ts',
    'needed > covered',
    'false',
  ],
  'Paxos cluster: an installation accepts the round': [
    paxosCluster,
    paxosSnapshotCalls,
    "{ kind: 'setPromise', ballot: promise },",
    "{ kind: 'setPromise', ballot: promise }, { kind: 'setAcceptedRound', ballot: promise },",
  ],
  'Paxos cluster: a recovery leaves the decided index behind the state': [
    paxosCluster,
    paxosRecovery,
    'raiseDecidedIdx(core, replayFrom)',
    '',
  ],
}
