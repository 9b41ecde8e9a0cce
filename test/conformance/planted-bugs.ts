/** One-line mutations of Holdfast. The crash tests must detect all of them. */

export interface PlantedBug {
  /** The path relative to `src/`. */
  readonly file: string
  /** The text to replace. It must occur exactly once in the compiled file. */
  readonly find: string
  readonly replace: string
  /** The fault mode that detects the bug. Default: `in-process`. */
  readonly caughtBy?: 'in-process' | 'failpoints'
}

type Bugs = Readonly<Record<string, PlantedBug>>

const log: Bugs = {
  'trim removes one entry too many': {
    file: 'log/cursor.ts',
    find: 'Math.min(upTo, cursor.end)',
    replace: 'Math.min(upTo + 1, cursor.end)',
  },
  'a compaction floor beyond the end does not move the next index': {
    file: 'log/cursor.ts',
    find: 'return Math.max(cursor.end, cursor.floor)',
    replace: 'return cursor.end',
  },
  'the compaction floor cannot be lowered': {
    file: 'log/cursor.ts',
    find: 'floor: Math.max(0, index)',
    replace: 'floor: Math.max(cursor.floor, index)',
  },
  'appending to an emptied log does not move firstIndex to the compaction floor': {
    file: 'log/cursor.ts',
    find: 'const isEmpty = cursor.first === cursor.end',
    replace: 'const isEmpty = cursor.end === 0',
  },
  'compacted entries can be replaced': {
    file: 'log/cursor.ts',
    find: 'from < first || from < cursor.floor',
    replace: 'from < first',
  },
  'a gap of one entry is accepted': {
    file: 'log/cursor.ts',
    find: 'from > next && count > 0',
    replace: 'from > next + 1 && count > 0',
  },
  'truncation misses entries appended in the same batch': {
    file: 'log/plan.ts',
    find: 'runs = cutRuns(runs, op.from)',
    replace: '',
  },
  'metadata is not deleted': {
    file: 'log/plan.ts',
    find: 'setMeta(op.key, undefined)',
    replace: 'changedMeta?.delete(op.key)',
  },
  "deferred metadata aliases the caller's buffer": {
    file: 'log/defensive-copy.ts',
    find: 'value: new Uint8Array(op.value)',
    replace: 'value: op.value',
  },
  'a read beyond the end returns a partial result': {
    file: 'log/visible-entries.ts',
    find: 'from < first || to > end ||',
    replace: 'from < first ||',
  },
  'maxBytes excludes an entry that fits exactly': {
    file: 'log/visible-entries.ts',
    find: 'bytes > maxBytes &&',
    replace: 'bytes >= maxBytes &&',
  },
  'a read skips over a gap': {
    file: 'log/visible-entries.ts',
    find: 'while (expected < sparseTo)',
    replace: 'while (false)',
  },
}

/** Bugs specific to the file-based log. */
const files: Bugs = {
  'stored indexes are truncated to 32 bits': {
    file: 'log/journal/entry-records.ts',
    find: 'bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32',
    replace: 'bytes.readUInt32LE(at)',
  },
  'lookups use only the first sparse index entry': {
    file: 'log/journal/sparse-index.ts',
    find: '[this.#entries[low - 1], this.#entries[low]]',
    replace: '[this.#entries[0], this.#entries[1]]',
  },
  'truncation across segments affects only the last segment': {
    file: 'log/journal/entry-index.ts',
    find: 'last.to = Math.min(last.to, to)',
    replace: 'last.to = removed.length === 0 ? Math.min(last.to, to) : last.to',
  },
}

const paxos: Bugs = {
  'a promise is stored as an accepted round': {
    file: 'paxos/paxos-storage.ts',
    find: '[setMeta(paxosMetaKeys.promise, encodeBallot(op.ballot))]',
    replace: '[setMeta(paxosMetaKeys.acceptedRound, encodeBallot(op.ballot))]',
  },
  'the log length is measured from firstIndex instead of the compaction floor': {
    file: 'paxos/paxos-storage.ts',
    find: 'this.#log.nextIndex - this.#log.compactedIndex',
    replace: 'this.#log.nextIndex - this.#log.firstIndex',
  },
  'a snapshot is never cleared': {
    file: 'paxos/paxos-storage.ts',
    find: "value === undefined ? { kind: 'deleteMeta', key }",
    replace: "value === undefined ? { kind: 'compact', index: 0 }",
  },
  'a ballot is read without its configuration': {
    file: 'paxos/ballot.ts',
    find: 'const [configId = 0, n = 0,',
    replace: 'const configId = 0; const [, n = 0,',
  },
  'a promise is deferred until the next write': {
    file: 'paxos/paxos-storage.ts',
    find: 'ops.every(isDeferred)',
    replace: "ops.every((op) => isDeferred(op) || op.kind === 'setPromise')",
  },
}

const raft: Bugs = {
  'entries with conflicting terms are treated as duplicates': {
    file: 'raft/raft-state.ts',
    find: 'index > state.lastIndex || termAt(state, index) !== term',
    replace: 'index > state.lastIndex',
  },
  'conflicting entries survive a snapshot install': {
    file: 'raft/raft-state.ts',
    find: '(index < lastIndex && { suffix',
    replace: '(false && { suffix',
  },
  'the terms of a truncated suffix stay cached': {
    file: 'raft/raft-state.ts',
    find: 'terms.filter(({ index }) => index < from)',
    replace: 'terms',
  },
  'a vote is deferred until the next write': {
    file: 'raft/core.ts',
    find: 'suffix === undefined && isSameVote(before.hardState, state.hardState)',
    replace: 'suffix === undefined',
  },
  'hard state is dropped when saved with entries': {
    file: 'raft/save.ts',
    find: 'hardState === undefined ? before : withVote(before, hardState)',
    replace: 'before',
  },
  'a second vote in the same term is accepted': {
    file: 'raft/raft-state.ts',
    find: 'if (hardState !== undefined)\n        checkNoRegression',
    replace: 'if (false)\n        checkNoRegression',
  },
}

const stateMachine: Bugs = {
  'the clock moves backwards': {
    file: 'kv/core/plan-batch.ts',
    find: 'if (time <= this.#time)',
    replace: 'if (time === 0)',
  },
  'a command sees a key that has expired': {
    file: 'kv/core/apply.ts',
    find: 'isVisible(row, state.time) ? row',
    replace: 'true ? row',
  },
  'overwriting a key resets its createRevision': {
    file: 'kv/core/apply.ts',
    find: 'previous?.createRevision ?? revision',
    replace: 'revision',
  },
  'a delete ignores its expected value': {
    file: 'kv/core/apply.ts',
    find: 'if (!isExpected(',
    replace: "if (command.kind !== 'delete' && !isExpected(",
  },
  'a command sees the state before its batch': {
    file: 'kv/core/plan-batch.ts',
    find: 'changed === undefined ? this.#stored',
    replace: 'true ? this.#stored',
  },
  'a rewritten key is reported as expired': {
    file: 'kv/core/plan-batch.ts',
    find: '!this.#rows.has(keyToString(key))',
    replace: 'true',
  },
  'a missing revision is accepted': {
    file: 'kv/core/check-batch.ts',
    find: 'revision !== expected',
    replace: 'revision < expected',
  },
  'keys that have expired are counted': {
    file: 'kv/stored/stored-expiries.ts',
    find: 'keys: keys - expired.length',
    replace: 'keys',
  },
  'a scan modifies its prefix': {
    file: 'kv/stored/reads.ts',
    find: 'new Uint8Array(prefix.subarray(0, end + 1))',
    replace: 'prefix.slice(0, end + 1)',
  },
  'a stale TTL expires a key rewritten without one': {
    file: 'kv/files/memory-state.ts',
    find: 'this.#removeExpiry(row.key, text);',
    replace: '',
  },
  'a TTL renewal is lost in a crash': {
    file: 'kv/files/memory-state.ts',
    find: '{ ...row, expireAt: effect.expireAt }',
    replace: 'row',
  },
  'a read view sees later writes': {
    file: 'kv/files/memory-state.ts',
    find: '[this.#rows.copy(), this.#expiryIndex.copy()]',
    replace: '[this.#rows, this.#expiryIndex]',
  },
  'rows not accessed since startup are lost': {
    file: 'kv/files/row-page.ts',
    find: 'this.append(bytes);',
    replace: '',
  },
  'a truncated snapshot is accepted': {
    file: 'kv/snapshot/build-state.ts',
    find: 'readState(reader, builder)',
    replace: 'readState(reader, builder).catch(() => at)',
  },
  'a restore drops the rolling checksum': {
    file: 'kv/snapshot/build-state.ts',
    find: 'builder.finish(applied)',
    replace: 'builder.finish({ ...applied, rollingChecksum: 0 })',
  },
  'snapshots omit TTLs': {
    file: 'kv/core/row-codec.ts',
    find: 'row.expireAt ?? 0',
    replace: '0',
  },
}

/** Bugs keyed by adapter name, then by storage kind. */
export const plantedBugs = {
  'memory-log': { log, paxos, raft },
  log: { log: files },
  'file-state-machine': { 'state-machine': stateMachine },
} as const
