/** Bugs, each a change of one line of Holdfast. The crash tests have to find every one of them. */

export interface PlantedBug {
  /** In `src/`. */
  readonly file: string
  /** Is in the file once. */
  readonly find: string
  readonly replace: string
  /** The ending that finds it. Default: `abandon`. */
  readonly caughtBy?: 'abandon' | 'sweep'
}

type Bugs = Readonly<Record<string, PlantedBug>>

const log: Bugs = {
  'a trim takes the entry at its bound too': {
    file: 'log/cursor.ts',
    find: 'Math.min(upTo, cursor.end)',
    replace: 'Math.min(upTo + 1, cursor.end)',
  },
  'a floor beyond the end does not move the next index': {
    file: 'log/cursor.ts',
    find: 'return Math.max(cursor.end, cursor.floor)',
    replace: 'return cursor.end',
  },
  'the floor only rises': {
    file: 'log/cursor.ts',
    find: 'floor: Math.max(0, index)',
    replace: 'floor: Math.max(cursor.floor, index)',
  },
  'the first entry behind a floor is not where the log begins': {
    file: 'log/cursor.ts',
    find: 'const isEmpty = cursor.first === cursor.end',
    replace: 'const isEmpty = cursor.end === 0',
  },
  'what was compacted is replaced': {
    file: 'log/cursor.ts',
    find: 'from < first || from < cursor.floor',
    replace: 'from < first',
  },
  'a gap of one entry is taken': {
    file: 'log/cursor.ts',
    find: 'from > next && count > 0',
    replace: 'from > next + 1 && count > 0',
  },
  'a truncation leaves what its own batch has appended': {
    file: 'log/plan.ts',
    find: 'runs = cutRuns(runs, op.from)',
    replace: '',
  },
  'metadata is not deleted': {
    file: 'log/plan.ts',
    find: 'setMeta(op.key, undefined)',
    replace: 'changedMeta?.delete(op.key)',
  },
  'deferred metadata is kept in the bytes of the caller': {
    file: 'log/own-bytes.ts',
    find: 'value: new Uint8Array(op.value)',
    replace: 'value: op.value',
  },
  'a range beyond the end is answered in part': {
    file: 'log/visible-entries.ts',
    find: 'from < first || to > end ||',
    replace: 'from < first ||',
  },
  'a limit leaves out an entry that fits': {
    file: 'log/visible-entries.ts',
    find: 'bytes > maxBytes &&',
    replace: 'bytes >= maxBytes &&',
  },
  'a hole is read over': {
    file: 'log/visible-entries.ts',
    find: 'while (expected < sparseTo)',
    replace: 'while (false)',
  },
}

/** Where only the log on files can have them. */
const files: Bugs = {
  'indexes have 32 bits on disk': {
    file: 'log/journal/entry-records.ts',
    find: 'bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32',
    replace: 'bytes.readUInt32LE(at)',
  },
  'entries are found near the beginning of a file alone': {
    file: 'log/journal/landmarks.ts',
    find: '[this.#marks[low - 1], this.#marks[low]]',
    replace: '[this.#marks[0], this.#marks[1]]',
  },
  'a suffix that lies in several files is truncated in the last one': {
    file: 'log/journal/entry-index.ts',
    find: 'to: Math.min(range.to, to)',
    replace: 'to: range === last ? Math.min(range.to, to) : range.to',
  },
}

const paxos: Bugs = {
  'a promise is stored as an accepted round': {
    file: 'paxos/paxos-storage.ts',
    find: '[setMeta(metaKeys.promise, encodeBallot(op.ballot))]',
    replace: '[setMeta(metaKeys.acceptedRound, encodeBallot(op.ballot))]',
  },
  'the length counts the entries that are stored': {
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
  'a promise waits for the next write': {
    file: 'paxos/paxos-storage.ts',
    find: 'ops.every(isDeferred)',
    replace: "ops.every((op) => isDeferred(op) || op.kind === 'setPromise')",
  },
}

const raft: Bugs = {
  'entries of another term are taken for the same': {
    file: 'raft/raft-state.ts',
    find: 'index > state.lastIndex || termAt(state, index) !== term',
    replace: 'index > state.lastIndex',
  },
  'entries after an installed snapshot stay, though they do not follow it': {
    file: 'raft/raft-state.ts',
    find: '(index < lastIndex && { suffix',
    replace: '(false && { suffix',
  },
  'the terms of a truncated suffix are remembered': {
    file: 'raft/raft-state.ts',
    find: 'terms.filter(({ index }) => index < from)',
    replace: 'terms',
  },
  'a vote waits for the next write': {
    file: 'raft/core.ts',
    find: 'isVoteSame && suffix === undefined',
    replace: 'suffix === undefined',
  },
  'state is lost that is saved with entries': {
    file: 'raft/save.ts',
    find: 'hardState === undefined ? before : vote(before, hardState)',
    replace: 'before',
  },
  'a vote is given twice in a term': {
    file: 'raft/raft-state.ts',
    find: 'if (hardState !== undefined)\n        checkNoRegression',
    replace: 'if (false)\n        checkNoRegression',
  },
}

const stateMachine: Bugs = {
  'the clock goes back': {
    file: 'kv/core/apply.ts',
    find: 'Math.max(state.clock, time ?? 0)',
    replace: 'time ?? state.clock',
  },
  'a command sees a key that has expired': {
    file: 'kv/core/apply.ts',
    find: 'isVisible(row, clock) ? row : undefined',
    replace: 'true ? row : undefined',
  },
  'a key forgets who made it': {
    file: 'kv/core/apply.ts',
    find: 'previous?.createIndex ?? index',
    replace: 'index',
  },
  'a command sees the state before its batch': {
    file: 'kv/core/plan-batch.ts',
    find: 'return changed === undefined ? this.#stored(text, key) : changed.after',
    replace: 'return this.#stored(text, key)',
  },
  'a key that was put again is told as expired': {
    file: 'kv/core/plan-batch.ts',
    find: 'leases.filter(({ key }) => !this.#rows.has(textOfKey(key)))',
    replace: 'leases',
  },
  'a gap in the log is closed': {
    file: 'kv/core/check-batch.ts',
    find: 'if (index !== applied.index + 1)',
    replace: 'if (index <= applied.index)',
  },
  'keys that have expired are counted': {
    file: 'kv/stored/stored-leases.ts',
    find: 'keys: keys - expired.length',
    replace: 'keys',
  },
  'an old lease ends a key that was put without one': {
    file: 'kv/files/map-state.ts',
    find: 'this.#endLease(row.key, text);',
    replace: '',
  },
  'a lease that was renewed is old again after a crash': {
    file: 'kv/files/map-state.ts',
    find: 'if (row !== undefined)\n                    this.put({ ...row, expireAt: effect.expireAt });',
    replace: '',
  },
  'a view changes with the state': {
    file: 'kv/files/map-state.ts',
    find: '[this.#rows.copy(), this.#leases.copy()]',
    replace: '[this.#rows, this.#leases]',
  },
  'what nobody has asked for since the start is not there': {
    file: 'kv/files/row-page.ts',
    find: 'this.append(bytes);',
    replace: '',
  },
  'a damaged block of a snapshot is taken': {
    file: 'kv/snapshots/stored-install.ts',
    find: 'crc32(bytes, 0) === checksums[block]',
    replace: 'true',
  },
  'what was received of a snapshot is lost in a crash': {
    file: 'kv/snapshots/install-directory.ts',
    find: '!isOfSameImage(path, manifest)',
    replace: 'true',
  },
  'snapshots outlive a reset': {
    file: 'kv/snapshots/state-snapshots.ts',
    find: 'store.remove(id)',
    replace: 'void id',
  },
  'leases are not in snapshots': {
    file: 'kv/core/row-codec.ts',
    find: 'row.expireAt ?? 0',
    replace: '0',
  },
}

/** By the store that the bugs are looked for in, and the kind of storage that it is called as. */
export const plantedBugs = {
  'memory-log': { log, paxos, raft },
  log: { log: files },
  'file-state-machine': { 'state-machine': stateMachine },
} as const
