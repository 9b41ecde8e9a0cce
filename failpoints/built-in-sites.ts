/**
 * Holdfast's own sites, which every registry knows. The table in `docs/appendix/failpoints.md` is
 * generated from this one, and `test/failpoints/built-in-sites.test.ts` checks each effect.
 */

/** What an injected error does to an operation and its store. */
export interface FailpointEffect {
  /** The name of the error that the caller or the observer gets, if any. */
  readonly error: 'WriteFailedError' | 'CorruptionError' | 'SnapshotError' | undefined
  /** The error's `inDoubt`. */
  readonly inDoubt: boolean
  /** A `poisoned` store rejects calls until it is reopened. */
  readonly store: 'usable' | 'poisoned' | 'closed'
  /** Whether a reopened store has the operation's change. `undefined` if the operation changes nothing. */
  readonly change: 'lost' | 'kept' | undefined
}

/** One of Holdfast's own sites. */
export interface BuiltInSite {
  readonly name: string
  readonly description: string
  /** The effects as a sentence. */
  readonly onReturn: string
  readonly canHold: boolean
  readonly injectsErrno: true
  /** The effect of `return` and `return(ENOSPC)`. */
  readonly effect: FailpointEffect
  /** The effect of `return(EIO)`. */
  readonly effectOfEio: FailpointEffect
}

const rejected: FailpointEffect = {
  error: 'WriteFailedError',
  inDoubt: false,
  store: 'usable',
  change: 'lost',
}
const reportedAsFailed: FailpointEffect = { ...rejected, change: 'kept' }
const readFails: FailpointEffect = { ...rejected, change: undefined }
const openFails: FailpointEffect = { ...readFails, store: 'closed' }
const inDoubtLost: FailpointEffect = { ...rejected, inDoubt: true, store: 'poisoned' }
const inDoubtKept: FailpointEffect = { ...inDoubtLost, change: 'kept' }
const corrupt: FailpointEffect = { ...readFails, error: 'CorruptionError' }
const corruptSnapshot: FailpointEffect = { ...readFails, error: 'SnapshotError' }
const ignored: FailpointEffect = { ...reportedAsFailed, error: undefined }

/** The effects that the sites of other packages share. */
export const failpointEffects: Readonly<
  Record<'rejected' | 'reportedAsFailed' | 'openFails', FailpointEffect>
> = { rejected, reportedAsFailed, openFails }

const canHold = true
const staysOnDisk = 'After a failure it stays on disk for now.'

/** The name of each write to Raft storage in metrics, errors and failpoint sites. */
export const raftOperations = [
  'append',
  'replace_suffix',
  'truncate',
  'purge',
  'install_snapshot',
  'save_hard_state',
  'save',
] as const

/** The name of each write to Paxos storage in metrics, errors and failpoint sites. */
export const paxosOperationNames = {
  appendEntry: 'append_entry',
  appendEntries: 'append_entries',
  appendOnPrefix: 'append_on_prefix',
  setPromise: 'set_promise',
  setAcceptedRound: 'set_accepted_round',
  setStopsign: 'set_stopsign',
  setDecidedIdx: 'set_decided_idx',
  setCompactedIdx: 'set_compacted_idx',
  trim: 'trim',
  setSnapshot: 'set_snapshot',
} as const

export const paxosAtomicWriteName = 'write_atomically'

export const builtInSites: readonly BuiltInSite[] = [
  site('log.open', 'After the owner lock is acquired, before the log is handed to its caller.', openFails),
  site('log.commit.before', 'After a commit is planned, before it changes anything.', rejected, {
    effectOfEio: inDoubtLost,
  }),
  site('log.commit.inside', 'After a commit has its disk space, before it becomes visible.', rejected, {
    effectOfEio: inDoubtLost,
  }),
  site('log.journal.write', 'In the write of a group commit, before any byte. Not in LMDB.', inDoubtLost, {
    canHold,
  }),
  site(
    'log.journal.flush',
    'In the flush of a group commit, after the last byte. Not in LMDB.',
    inDoubtKept,
    {
      canHold,
    },
  ),
  site('log.commit.after', 'After a commit is durable, before its caller is told.', inDoubtKept),
  site('log.segment.next', 'Before a commit moves on to the next segment. Not in LMDB.', rejected),
  site('log.segment.remove', `Before an obsolete segment is removed. ${staysOnDisk} Not in LMDB.`, ignored),
  site(
    'log.shared.rewrite',
    'Before a shared journal copies entries out of an old segment. After a failure, a later write tries again.',
    ignored,
  ),
  site('log.defer', 'Before deferred operations become visible.', rejected),
  site(
    'log.flush',
    'Before a flush writes deferred operations. After a failure they stay pending.',
    reportedAsFailed,
  ),
  site('log.close', 'Before `close()` flushes the pending writes.', { ...rejected, store: 'closed' }),
  site('log.read', 'Before an entry or a metadata value is read.', corrupt),

  ...engineSites('raft', raftOperations),
  ...engineSites('paxos', [...Object.values(paxosOperationNames), paxosAtomicWriteName]),

  site('snapshot.create', 'Before the staging directory of a snapshot is created.', rejected),
  site('snapshot.write', 'In the write of each chunk of snapshot data.', rejected, { canHold }),
  site('snapshot.finish.before_sync', 'After all data is written, before it is flushed.', rejected, {
    canHold,
  }),
  site('snapshot.finish.before_publish', 'After the files are flushed, before the rename.', rejected, {
    canHold,
  }),
  site('snapshot.finish.after_publish', 'After the rename, before the directory is flushed.', rejected, {
    canHold,
  }),
  site('snapshot.open', 'Before a snapshot is opened for reading.', corruptSnapshot),
  site('snapshot.read', 'Before a chunk of snapshot data is read.', corruptSnapshot),
  site('snapshot.remove', 'Before a snapshot is renamed for deletion.', rejected),

  site('state.open', 'Before a key-value store starts recovery.', openFails),
  site('state.apply.before', 'After a batch is validated and planned, before it is written.', rejected),
  site('state.apply.after', 'After a batch becomes visible, before its caller is told.', inDoubtKept),
  site('state.collect', 'Before `collectExpired()` or background collection removes rows.', readFails),
  site('state.snapshot.begin', 'Before a snapshot of the state is taken.', readFails),
  site('state.install.build', 'Before a new state is built from a snapshot.', rejected),
  site('state.install.publish', 'After the new state is durable, before it is activated.', rejected),
  site('state.reset.publish', 'After the empty state is durable, before it is activated.', rejected),

  site('state.files.write', 'In the write of applied batches, before any byte.', inDoubtLost, { canHold }),
  site('state.files.flush', 'In the flush of applied batches, after the last byte.', inDoubtKept, {
    canHold,
  }),
  site('state.files.segment.next', 'Before a batch moves on to the next segment.', rejected),
  site('state.files.segment.remove', `Before an obsolete segment is removed. ${staysOnDisk}`, ignored),
  site('state.files.checkpoint.write', 'In the write of each chunk of a checkpoint.', rejected, { canHold }),
  site('state.files.checkpoint.written', 'After a checkpoint is durable, before it is activated.', rejected, {
    canHold,
  }),

  site(
    'state.lmdb.commit.before',
    'Before the transaction that stores applied batches. After a failure they stay pending, but `execute` fails in doubt.',
    reportedAsFailed,
  ),
  site('state.lmdb.commit.write', 'In that transaction, before any page is written.', reportedAsFailed, {
    effectOfEio: inDoubtLost,
    canHold,
  }),
  site('state.lmdb.commit.flush', 'In that transaction, after the last page.', inDoubtKept, { canHold }),
  site('state.lmdb.build.rows', 'Before rows are written to a new generation.', rejected),
  site(
    'state.lmdb.publish.before_rename',
    'After the new CURRENT file is flushed, before its rename.',
    rejected,
  ),
  site('state.lmdb.publish.after_rename', 'After that rename, before the directory is flushed.', inDoubtKept),
  site(
    'state.lmdb.publish.after_sync',
    'After that flush, before reads use the new generation.',
    inDoubtKept,
  ),
  site('state.lmdb.remove_generation', `Before an unused generation is removed. ${staysOnDisk}`, ignored),
]

function engineSites(prefix: string, operations: readonly string[]): BuiltInSite[] {
  return [
    ...operations.map((name) =>
      site(`${prefix}.${name}`, 'Before this operation reaches the log.', rejected),
    ),
    site(`${prefix}.deferred_write`, 'Before any deferred write reaches the log.', rejected),
    site(`${prefix}.read`, 'Before an entry or stored protocol state is read.', corrupt),
  ]
}

/** Describes a site by its effects, so that a test can check each. */
export function site(
  name: string,
  description: string,
  effect: FailpointEffect,
  { effectOfEio = effect, canHold = false }: Partial<Pick<BuiltInSite, 'effectOfEio' | 'canHold'>> = {},
): BuiltInSite {
  const onEio = effectOfEio === effect ? '' : ` With EIO: ${describe(effectOfEio)}`
  return {
    name,
    description,
    onReturn: describe(effect) + onEio,
    canHold,
    injectsErrno: true,
    effect,
    effectOfEio,
  }
}

function describe({ error, inDoubt, store, change }: FailpointEffect): string {
  const parts = [error ?? 'No error', inDoubt && 'in doubt', store, change && `change ${change}`]
  return `${parts.filter(Boolean).join(', ')}.`
}
