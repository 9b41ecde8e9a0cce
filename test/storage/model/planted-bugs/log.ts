/** The planted bugs of `src/storage/log`, apart from the shared journal and LMDB. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import {
  durable,
  eventLoop,
  failures,
  fullDisk,
  log,
  overlaps,
  pipelined,
  view,
  wholeCommits,
} from './common-tests.ts'

const valueFiles = 'src/storage/log/commits/value-files.ts'
const reads = ['journal', 'a read returns'] as const
const replaced = ['old-segments', 'corruption in an old segment'] as const
const manyRanges = ['journal', 'replacements that split'] as const
const logIndex = ['segment-index', 'no index costs a log'] as const

export const logBugs: ModelBugs = {
  'an append follows a rejected one': [
    pipelined('a plain log'),
    'src/storage/log/stored-log.ts',
    'if (runs.length > 0) this.#undelivered',
    'if (false) this.#undelivered',
  ],
  'a view calls every entry durable': [
    view('a journal'),
    'src/storage/log/single/log-content.ts',
    'if (commit.last.end > found.provenEnd)',
    'if (false)',
  ],
  'the close of a log hides a failed flush': [
    log,
    'src/storage/log/stored-log.ts',
    'if (!isPoisoned) throw error',
    '',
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
  'a deferred compaction counts as durable': [
    log,
    'src/storage/log/stored-log.ts',
    'logBounds.nextIndex(this.#staged)',
    'Infinity',
  ],
  'a staged compaction counts as durable': [durable, 'src/storage/log/backend.ts', 'nextIndex(before), ', ''],
  'repeated flush does not wait': [
    ['asynchronous-writes', 'a plain log acknowledges'],
    'src/storage/log/stored-log.ts',
    'if (this.#isDurable) return Promise.resolve()\n',
    'if (this.flushedCount === this.#reporter.stagedCount) return Promise.resolve()\nthis.flushedCount = this.#reporter.stagedCount\n',
  ],
  'value flushed on the event loop': [
    eventLoop,
    'src/storage/log/commits/commit-writer.ts',
    'journal.canAllocateLater(value.length)',
    'false',
  ],
  'background value not flushed': [eventLoop, valueFiles, 'await file.flush()', ''],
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
  'values deleted before the tail is durable': [
    log,
    'src/storage/log/single/open-log.ts',
    'const journal: Journal =',
    'values.removeOrphans(content.meta.values()); const journal: Journal =',
  ],
  'large values deferred': [
    fullDisk,
    'src/storage/log/stored-log.ts',
    '!this.#backend.canDefer(meta)',
    'false',
  ],
  'the read cursor outlives its buffer': [
    reads,
    'src/storage/log/single/open-log.ts',
    'onIdle: () => content.resetReadCursor(),',
    '',
  ],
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
}
