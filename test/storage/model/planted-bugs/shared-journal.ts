/** The planted bugs of `src/storage/log/shared`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import { groups, shared, view } from './common-tests.ts'

const sharedIndex = ['segment-index', 'no index costs a shared journal'] as const
const rewrittenIndex = ['segment-index', 'a rewrite loses nothing'] as const
const copies = ['segment-index', 'an original is given up'] as const
const locateEntries = 'src/storage/log/shared/locate-entries.ts'

export const sharedJournalBugs: ModelBugs = {
  'a view of a shared journal calls every entry durable': [
    view('a shared journal'),
    'src/storage/log/shared/shared-content.ts',
    'last.end <= provenEnd',
    'true',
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
  'shared journal: a removal is not flushed': [
    shared,
    'src/storage/log/shared/shared-writer.ts',
    'this.flushSync(writer, call.operation)\n  }',
    '}',
  ],
}
