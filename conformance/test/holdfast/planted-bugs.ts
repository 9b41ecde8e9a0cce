/** One-line mutations of Holdfast. The crash tests must detect all of them. */
import type { SourceEdit } from '../../../test/support/mutation.ts'

type Bugs = Readonly<Record<string, SourceEdit>>

const log: Bugs = {
  'trim removes one entry too many': [
    'src/storage/log/bounds.ts',
    'Math.min(upTo, bounds.end)',
    'Math.min(upTo + 1, bounds.end)',
  ],
  'a compaction floor beyond the end does not move the next index': [
    'src/storage/log/bounds.ts',
    'return Math.max(bounds.end, bounds.floor)',
    'return bounds.end',
  ],
  'the compaction floor cannot be lowered': [
    'src/storage/log/bounds.ts',
    'floor: Math.max(0, index)',
    'floor: Math.max(bounds.floor, index)',
  ],
  'appending to an emptied log does not move firstIndex to the compaction floor': [
    'src/storage/log/bounds.ts',
    'const isEmpty = bounds.first === bounds.end',
    'const isEmpty = bounds.end === 0',
  ],
  'compacted entries can be replaced': [
    'src/storage/log/bounds.ts',
    'from < first || from < bounds.floor',
    'from < first',
  ],
  'a gap of one entry is accepted': [
    'src/storage/log/bounds.ts',
    'from > next && count > 0',
    'from > next + 1 && count > 0',
  ],
  'truncation misses entries appended in the same batch': [
    'src/storage/log/plan.ts',
    'cutRuns(runs, from)',
    '',
  ],
  'metadata is not deleted': [
    'src/storage/log/plan.ts',
    'changedMeta.set(op.key,',
    "op.kind === 'deleteMeta' ? changedMeta.delete(op.key) : changedMeta.set(op.key,",
  ],
  "deferred metadata aliases the caller's buffer": [
    'src/storage/log/stored-log.ts',
    'value: new Uint8Array(op.value)',
    'value: op.value',
  ],
  'a read beyond the end returns a partial result': [
    'src/storage/log/visible-entries.ts',
    'const missing = this.#firstMissing(from, to)',
    'to = Math.min(to, this.#bounds().end); const missing = this.#firstMissing(from, to)',
  ],
  'maxBytes excludes an entry that fits exactly': [
    'src/storage/log/visible-entries.ts',
    'bytes <= maxBytes',
    'bytes < maxBytes',
  ],
  'a read skips over a gap': ['src/storage/log/visible-entries.ts', 'expected < sparseTo;', 'false;'],
}

/** Bugs specific to the file-based log. */
const files: Bugs = {
  'stored indexes are truncated to 32 bits': [
    'src/storage/log/commits/entry-records.ts',
    'bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32',
    'bytes.readUInt32LE(at)',
  ],
  'lookups use only the first sparse index entry': [
    'src/storage/log/single/entry-index.ts',
    '[lower, this.#entries[upper]]',
    '[this.#entries[0], this.#entries[1]]',
  ],
  'truncation across segments affects only the last segment': [
    'src/storage/log/single/entry-index.ts',
    'last.to = Math.min(last.to, to)',
    'last.to = removed.length === 0 ? Math.min(last.to, to) : last.to',
  ],
}

const paxos: Bugs = {
  'a promise is stored as an accepted round': [
    'src/storage/paxos/core.ts',
    '[writeReserved(paxosMetaKeys.promise, encodeBallot(op.ballot))]',
    '[writeReserved(paxosMetaKeys.acceptedRound, encodeBallot(op.ballot))]',
  ],
  'the log length is measured from firstIndex instead of the compaction floor': [
    'src/storage/paxos/paxos-storage.ts',
    'this.#log.nextIndex - this.#log.compactedIndex',
    'this.#log.nextIndex - this.#log.firstIndex',
  ],
  'a snapshot is never cleared': [
    'src/storage/paxos/core.ts',
    '[writeReserved(paxosMetaKeys.snapshot, undefined)]',
    "[{ kind: 'setCompactedIndex', index: 0 }]",
  ],
  'a ballot is read without its configuration': [
    'src/storage/paxos/ballot.ts',
    'const [configId = 0, n = 0,',
    'const configId = 0; const [, n = 0,',
  ],
  'a promise is deferred until the next write': [
    'src/storage/paxos/core.ts',
    'ops.every(isDeferred)',
    "ops.every((op) => isDeferred(op) || op.kind === 'setPromise')",
  ],
}

const raft: Bugs = {
  'entries with conflicting terms are treated as duplicates': [
    'src/storage/raft/raft-state.ts',
    'index > state.lastIndex || termAt(state, index) !== term',
    'index > state.lastIndex',
  ],
  'conflicting entries survive a snapshot install': [
    'src/storage/raft/raft-state.ts',
    'discardsLog: true',
    'discardsLog: false',
  ],
  'the terms of a truncated suffix stay cached': [
    'src/storage/raft/raft-state.ts',
    'terms.filter(({ index }) => index < from)',
    'terms',
  ],
  'a vote is deferred until the next write': [
    'src/storage/raft/core.ts',
    '(operation, durability, ops, parts)',
    "(operation, operation === 'save' && !changed.suffix ? 'deferred' : durability, ops, parts)",
  ],
  'hard state is dropped when saved with entries': [
    'src/storage/raft/raft-storage.ts',
    'hardState === undefined ? before : withVote(before, hardState)',
    'before',
  ],
  'a second vote in the same term is accepted': [
    'src/storage/raft/raft-state.ts',
    'if (hardState !== undefined) checkNoRegression',
    'if (false) checkNoRegression',
  ],
}

const stateMachine: Bugs = {
  'the clock moves backwards': [
    'src/state/kv/commands/plan-batch.ts',
    'if (time <= this.#time)',
    'if (time === 0)',
  ],
  'a command sees a key that has expired': [
    'src/state/kv/commands/apply.ts',
    'isVisible(row, state.time) ? row',
    'true ? row',
  ],
  'overwriting a key resets its createRevision': [
    'src/state/kv/commands/apply.ts',
    'previous?.createRevision ?? revision',
    'revision',
  ],
  'a delete ignores its expected value': [
    'src/state/kv/commands/apply.ts',
    'if (!isExpected(',
    "if (command.kind !== 'delete' && !isExpected(",
  ],
  'a command sees the state before its batch': [
    'src/state/kv/commands/plan-batch.ts',
    'changed === undefined ? this.#stored',
    'true ? this.#stored',
  ],
  'a rewritten key is reported as expired': [
    'src/state/kv/commands/plan-batch.ts',
    '!this.#rows.has(keyToString(key))',
    'true',
  ],
  'a missing revision is accepted': [
    'src/state/kv/commands/check-batch.ts',
    'revision !== expected',
    'revision < expected',
  ],
  'keys that have expired are counted': ['src/state/kv/store/visible-state.ts', 'totals.keys += sign', ''],
  'a scan modifies its prefix': [
    'src/state/kv/store/reads.ts',
    'new Uint8Array(prefix.subarray(0, end + 1))',
    'prefix.slice(0, end + 1)',
  ],
  'a stale TTL expires a key rewritten without one': [
    'src/state/kv/file-state/memory-state.ts',
    'this.#removeExpiry(row.key, text)',
    '',
  ],
  'a TTL renewal is lost in a crash': [
    'src/state/kv/file-state/memory-state.ts',
    '{ ...row, expireAt: effect.expireAt }',
    'row',
  ],
  'a snapshot sees later writes': [
    'src/state/kv/file-state/memory-state.ts',
    '[this.#rows.copy(), this.#expiryIndex.copy()]',
    '[this.#rows, this.#expiryIndex]',
  ],
  'the rows of a checkpoint are lost': [
    'src/state/kv/file-state/checkpoint-files.ts',
    'state.putAll(rows)',
    'undefined',
  ],
  'a truncated snapshot is accepted': [
    'src/state/kv/key-value-store.ts',
    'readState(backend.name, data, builder)',
    'readState(backend.name, data, builder).catch(() => at)',
  ],
  'a restore drops the rolling checksum': [
    'src/state/kv/key-value-store.ts',
    'builder.finish(applied)',
    'builder.finish({ ...applied, rollingChecksum: 0 })',
  ],
  'snapshots omit TTLs': ['src/state/kv/commands/row-codec.ts', 'row.expireAt ?? 0', '0'],
}

const acceptor: Bugs = {
  'a reply does not wait for its write': [
    'src/storage/paxos/acceptor.ts',
    'this.#whenDurable().then(() => reply)',
    'Promise.resolve(reply)',
  ],
  'a round is stored without its whole log': [
    'src/storage/paxos/incoming-round.ts',
    'this.next >= this.#end',
    'this.next > this.#from',
  ],
  'decided entries cut short a log that they do not contradict': [
    'src/storage/paxos/incoming-round.ts',
    'decided >= log.nextIndex || this.#contradicts(log)',
    'true',
  ],
}

/** `store` names an adapter in conformance/src/holdfast/stores. */
export const plantedBugs = [
  { store: 'memory-log', kind: 'log', bugs: log },
  { store: 'memory-log', kind: 'paxos', bugs: paxos },
  { store: 'memory-log', kind: 'raft', bugs: raft },
  { store: 'log', kind: 'log', bugs: files },
  { store: 'log', kind: 'acceptor', bugs: acceptor },
  { store: 'file-state-machine', kind: 'state-machine', bugs: stateMachine },
]
