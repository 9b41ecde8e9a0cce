/** Bugs in Holdfast's own source that the simulation must find. */
import type { SimulatedFault } from '../../src/simulation/index.ts'
import type { SourceEdit } from './run-script.ts'

interface ClusterBug {
  readonly edits: readonly SourceEdit[]
  readonly violation: RegExp
  /** Options of `scripts/simulate`. They only shorten the search, which continues through later seeds. */
  readonly search: {
    readonly faults: readonly SimulatedFault[]
    readonly machine?: 'disk'
    readonly members?: number
    readonly seed?: number
  }
}

const syncMachine = 'await callMachine(index, () => machine.disk?.sync())'
const writeCheckpoint = "log.metadata.defer([{ kind: 'setMeta', key: replicaCheckpointKey, value: record }])"
const lostEntries = /diverged|stale read|stopped|cannot start|both elected/

export const clusterBugs: Readonly<Record<string, ClusterBug>> = {
  'R2: a checkpoint is written before the machine is synced': {
    edits: [['replica/compactor.ts', syncMachine, `${writeCheckpoint}; ${syncMachine}`]],
    violation: /cannot start: .*older than the last checkpoint/,
    search: { machine: 'disk', faults: ['blackout', 'slow machine', 'crash in write'] },
  },
  "R3: the log is purged to the machine's durable index, without a checkpoint": {
    edits: [['replica/compactor.ts', writeCheckpoint, '']],
    violation: /cannot start: .*no snapshot covers the gap/,
    search: { machine: 'disk', faults: ['crash'] },
  },
  'the log is acknowledged before an asynchronous write is durable': {
    edits: [['cluster/log-writer.ts', 'await writing', '']],
    violation: lostEntries,
    search: { members: 3, faults: ['slow disk', 'hung disk', 'blackout', 'crash'] },
  },
  'the vote is not saved': {
    edits: [
      [
        'cluster/log-writer.ts',
        '{ hardState: this.#hardState,',
        '{ hardState: this.#hardState && { ...this.#hardState, votedFor: undefined },',
      ],
    ],
    violation: /both elected/,
    search: { members: 3, faults: ['disputed election'] },
  },
  'retransmitted entries are not deduplicated': {
    edits: [['replica/control-state.ts', "status === 'new'", 'true']],
    violation: /applied command \d+ twice/,
    search: { members: 3, faults: ['partition', 'slow machine', 'restart'] },
  },
  'idempotency keys are lost in a restart': {
    edits: [['replica/control-state.ts', 'record?.keys ?? ', '']],
    violation: /twice|diverged/,
    search: { faults: ['crash', 'partition'] },
  },
  'recovery hits an undeclared failpoint': {
    edits: [['log/journal/open-log.ts', 'options.failpoints?.declare(logSites)', '']],
    violation: /cannot start: .*poisoned/,
    search: { faults: ['blackout', 'crash', 'overload'] },
  },
}
