/** The planted bugs of `src/storage/paxos`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import { paxosFollower } from './common-tests.ts'

const paxos = ['stores', 'the Paxos storage matches'] as const
const paxosCluster = ['paxos-cluster', 'no chosen entry is lost'] as const
const paxosHistories = ['../paxos/paxos-histories', 'an engine can start'] as const
const installationTurn = ['../paxos/installation-turn', 'no append comes between'] as const
const paxosSnapshotKinds = ['paxos-compaction', 'changes between kinds'] as const
const paxosChecks = 'src/storage/paxos/check-operations.ts'
const paxosCoverage = 'src/storage/paxos/coverage.ts'
const paxosCore = 'src/storage/paxos/core.ts'
const paxosBatches = 'src/storage/paxos/batches.ts'
const paxosRecovery = 'src/storage/paxos/recovery.ts'
const paxosSnapshotCalls = 'src/storage/paxos/snapshot-calls.ts'
const paxosStorage = 'src/storage/paxos/paxos-storage.ts'

export const paxosBugs: ModelBugs = {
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
