/** Bugs in Holdfast's own source that the simulation must find. */
import type { Protocol } from 'holdfast/internal'
import type { SourceEdit } from '../../../test/support/mutation.ts'
import type { SimulatedFault } from '../../src/simulation/member-scenarios.ts'

interface ClusterBug {
  readonly edits: readonly SourceEdit[]
  readonly violation: RegExp
  /** Options of `cluster/scripts/simulate`. They only shorten the search, which continues through later seeds. */
  readonly search: {
    readonly faults?: readonly SimulatedFault[]
    readonly protocol?: Protocol
    readonly machine?: 'disk' | 'kv'
    readonly members?: number
    readonly seed?: number
  }
}

const syncMachine = 'await callMachine(index, () => machine.disk?.flush())'
const writeRecord = 'log.metadata.defer([writeReserved(controlRecordKey, record)])'
const notDurable = /before (they were|that .* was) durable/

export const clusterBugs: Readonly<Record<string, ClusterBug>> = {
  'R2: a control record is written before the machine is synced': {
    edits: [['cluster/src/replica/compactor.ts', syncMachine, `${writeRecord}; ${syncMachine}`]],
    violation: /on a healthy disk: .*older than the last control record/,
    search: { machine: 'disk', members: 2, faults: ['crash in control record'], seed: 20 },
  },
  "R3: the log is purged to the machine's durable index, without a control record": {
    edits: [['cluster/src/replica/compactor.ts', writeRecord, '']],
    violation: /on a healthy disk: .*no local snapshot covers the gap/,
    search: { machine: 'disk', faults: ['crash'] },
  },
  'a reopened log trusts a second fsync after a failed one': {
    edits: [
      [
        'src/storage/journal/stabilize-tail.ts',
        'rewrite(sequence, segment, durableBefore, tornEnd)',
        "if (tornEnd > end) rewrite(sequence, segment, end, tornEnd); directory.join(segmentName(sequence)).withFile('write', (file) => file.flushSync())",
      ],
    ],
    violation: /power failure would corrupt|before (they were|that .* was) durable/,
    search: { faults: ['failing disk'] },
  },
  'a member ends on a failed write': {
    edits: [['cluster/src/member/supervisor.ts', 'if (curable && !this.#closing) {', 'if (false) {']],
    violation: /stopped: .*EIO/,
    search: { faults: ['failing disk'] },
  },
  'R4: a snapshot is restored before the log has recorded it durably': {
    edits: [
      ['cluster/src/replica/apply-loop.ts', 'await log.flush(index)', ''],
      [
        'cluster/src/raft/ready-loop.ts',
        'if (committed > 0) {',
        'if (save.snapshot) process.nextTick(() => this.#context.replica.install(save.snapshot).catch(() => {})); if (committed > 0) {',
      ],
    ],
    violation: /cannot start/,
    search: { machine: 'disk', members: 3, faults: ['crash in install'], seed: 16 },
  },
  'the log is acknowledged before an asynchronous write is durable': {
    edits: [['cluster/src/raft/log-writer.ts', 'await writing', '']],
    violation: notDurable,
    search: { members: 3, faults: ['slow disk'] },
  },
  'the vote is not saved': {
    edits: [
      [
        'cluster/src/raft/log-writer.ts',
        '{ hardState: this.#hardState,',
        '{ hardState: this.#hardState && { ...this.#hardState, votedFor: undefined },',
      ],
    ],
    violation: /granted its vote in term \d+ before that vote was durable/,
    search: { members: 3, faults: [] },
  },
  'entries are saved without the commit index': {
    edits: [
      [
        'cluster/src/raft/log-writer.ts',
        'return { hardState: this.#hardState,',
        'return { hardState: isVoteSame ? undefined : this.#hardState,',
      ],
    ],
    violation: /before it had saved that the previous one is committed/,
    search: { members: 3, faults: ['membership', 'slow machine'] },
  },
  'retransmitted entries are not deduplicated': {
    edits: [['cluster/src/replica/control-state.ts', "status === 'new'", 'true']],
    violation: /applied command \d+ twice/,
    search: { members: 3, faults: ['partition', 'slow machine', 'restart'], seed: 3 },
  },
  'idempotency keys are lost in a restart': {
    edits: [['cluster/src/replica/control-state.ts', 'record?.keys ?? ', '']],
    violation: /twice|diverged/,
    search: { faults: ['crash', 'partition'], seed: 20 },
  },
  'reads skip ReadIndex': {
    edits: [
      [
        'cluster/src/member/running-member.ts',
        'this.#reads.add(read, options)',
        'this.#context.replica.read(0, read)',
      ],
    ],
    violation: /stale read/,
    search: { members: 3, faults: ['partition'] },
  },
  'a Paxos promise is not flushed': {
    edits: [['src/storage/paxos/operations.ts', "['setDecidedIdx',", "['setPromise', 'setDecidedIdx',"]],
    violation: /before that promise was durable/,
    search: { protocol: 'paxos', members: 3, faults: [] },
  },
  'Paxos messages are sent before the flush': {
    edits: [['cluster/src/paxos/step-loop.ts', 'const finish = ', 'this.#release(); const finish = ']],
    violation: notDurable,
    search: { protocol: 'paxos', members: 3, faults: [] },
  },
  'a piece skips an entry': {
    edits: [
      [
        'cluster/src/paxos/decided-log.ts',
        'return { from, entries, ballot,',
        'return { from, entries: entries.length > 1 ? entries.slice(1) : entries, ballot,',
      ],
    ],
    violation: /diverged/,
    search: { protocol: 'paxos', members: 3, faults: ['partition', 'membership'] },
  },
  'an accepted entry is dropped during the copy': {
    edits: [
      ['cluster/src/paxos/decided-log.ts', '!isSame(entry, accepted[offset])', 'true'],
      // The storage would refuse the write before the simulation could see it.
      ['src/storage/paxos/check-operations.ts', 'length >= storedLength', 'true'],
    ],
    violation: /which it had accepted/,
    search: { protocol: 'paxos', members: 3, faults: ['partition', 'slow links', 'overload'] },
  },
  'a trim goes past what a peer can obtain': {
    edits: [
      ['cluster/src/paxos/store.ts', 'this.#log.trim(index)', 'this.#log.trim(this.#log.decidedIndex)'],
    ],
    violation: /can supply only/,
    search: { protocol: 'paxos', members: 3, faults: ['slow machine'] },
  },
  'the engine serves a peer that is behind the start of the log': {
    edits: [['cluster/src/paxos/configuration.ts', 'this.#deps.log.isWithinReach(', 'Boolean(1, ']],
    violation: /stopped: .*entries before index \d+ are missing/,
    search: { protocol: 'paxos', members: 3, faults: ['slow install'] },
  },

  // Each of the following reverts the fix of a real bug.
  'adding an existing id changes its address': {
    edits: [
      ['cluster/src/context/membership.ts', "kind === 'add' && members.has(id)", 'false'],
      [
        'cluster/src/context/membership.ts',
        "if (kind === 'add') learners",
        "if (kind === 'add' && !current.members.has(id)) learners",
      ],
    ],
    violation: /added a second time/,
    search: { members: 3, faults: ['wrong address'], seed: 7 },
  },
  'a member at a mistyped address votes at once': {
    edits: [['cluster/src/raft/ready-loop.ts', "'addLearner'", "'addVoter'"]],
    violation: /did not recover/,
    search: { members: 1, faults: ['wrong address'], seed: 4 },
  },
  'a change in a degraded cluster loses the quorum': {
    edits: [['cluster/src/replication/reconfiguration.ts', 'hasQuorum(next, counts)', 'true']],
    violation: /healthy quorum/,
    search: { members: 3, faults: ['wrong removal'] },
  },
  'a save that throws stops every member': {
    edits: [['cluster/src/replica/compactor.ts', 'error instanceof MachineSnapshotError', 'false']],
    violation: /stopped: Cannot take a snapshot/,
    search: { members: 3, faults: ['failing snapshot'] },
  },
  'a leader trusts its own clock': {
    edits: [['cluster/src/peers/wall-clock.ts', '? own : majority', '? own : own']],
    violation: /wrong clock of one member/,
    search: { members: 3, faults: ['wrong clock'] },
  },
  'checksums are not compared': {
    edits: [['cluster/src/peers/divergence.ts', 'winner === own', 'true']],
    violation: /did not converge/,
    search: { members: 3, faults: ['divergence'] },
  },
  'a diverged member reopens its store': {
    edits: [
      ['cluster/src/member/supervisor.ts', 'this.#error?.cause instanceof StateDivergedError', 'false'],
    ],
    violation: /did not stay out of service/,
    search: { members: 3, faults: ['divergence'] },
  },
  'a diverged member serves again after a restart': {
    edits: [['cluster/src/peers/divergence.ts', 'this.#retire(index)', 'new StateDivergedError(id, index)']],
    violation: /started again after it had diverged/,
    search: { members: 3, faults: ['divergence'] },
  },
  'a sole founder starts over on an empty volume': {
    edits: [['cluster/src/member/start-member.ts', 'isSoleFounder(members, id)', 'false']],
    violation: /emptied or rolled-back store/,
    search: { members: 1, faults: ['wrong volume'] },
  },
  'a closing leader does not hand over': {
    edits: [['cluster/src/member/running-member.ts', 'await this.#drain()', ';']],
    violation: /without handing over/,
    search: { members: 3, faults: [] },
  },
  'a corrupt snapshot is sent forever': {
    edits: [['cluster/src/replica/compactor.ts', '!this.#settings.snapshots.isKnownCorrupt(id)', 'true']],
    violation: /same corrupt snapshot/,
    search: { members: 3, faults: ['corrupt snapshot'], seed: 170 },
  },
  'clusters with different founders merge': {
    edits: [['cluster/src/peers/bootstrap.ts', 'storageIds.toSorted().join()', "''"]],
    violation: /other founders/,
    search: { members: 1, faults: ['wrong member list', 'restart'], seed: 32 },
  },
  'a slow follower loops on snapshots': {
    edits: [['cluster/src/member/running-member.ts', 'catchUp.limitPurge(index, logBytes)', 'index']],
    violation: /needed after its snapshot/,
    search: { members: 3, faults: ['slow install'], seed: 178 },
  },
  'a leader with a hung disk stays in office': {
    edits: [['cluster/src/replication/handover.ts', "this.stepDown('stalled')", ';']],
    violation: /still leads/,
    search: { members: 3, faults: ['hung disk'], seed: 9 },
  },
  'a sole member reads stale data after a restart': {
    edits: [['cluster/src/raft/ready-loop.ts', '!this.isCurrent &&', 'false &&']],
    violation: /stale read/,
    search: { members: 1, faults: ['blackout', 'slow disk'], seed: 2 },
  },
  'retries multiply the log': {
    edits: [['cluster/src/replica/leadership.ts', 'this.#inFlight.has(key) ||', '']],
    violation: /same proposals twice/,
    search: { members: 1, faults: ['overload', 'slow machine'] },
  },
  'reads starve on slow links': {
    edits: [['cluster/src/replication/reads.ts', 'request > this.#sent', 'request !== this.#sent']],
    violation: /healthy quorum/,
    search: { members: 2, faults: ['slow links'] },
  },
  'a removal is forgotten in a restart': {
    edits: [['cluster/src/replica/apply-loop.ts', 'await log.flush(through.index)', ';']],
    violation: /did not recover/,
    search: { members: 2, faults: ['membership'], seed: 10 },
  },
  'a removed member is never told': {
    edits: [['cluster/src/peers/eligibility.ts', "report.standing === 'removed'", 'false']],
    violation: /change did not complete/,
    search: { members: 3, faults: ['membership'], seed: 2 },
  },
  'a founder stops listening once it has applied its removal': {
    edits: [['cluster/src/member/start-member.ts', ' ?? members.get(id)', '']],
    violation: /change did not complete|did not recover/,
    search: { members: 2, faults: ['membership'], seed: 30 },
  },
  'members that have moved do not find each other': {
    edits: [
      ['cluster/src/peers/address-book.ts', 'const address = addresses[peer]', 'const address = undefined'],
    ],
    violation: /did not complete/,
    search: { members: 3, faults: ['new addresses'] },
  },
  'one volume from a drill retires the healthy members': {
    edits: [
      ['cluster/src/peers/peers.ts', 'if (evidence === undefined) return', 'if (true) return'],
      ['cluster/src/peers/eligibility.ts', 'witnesses.length > voters.length / 2', 'true'],
    ],
    violation: /stopped: .*is stale/,
    search: { members: 3, faults: ['drill volume'], seed: 4 },
  },
  'the log is purged while a follower is silent after its snapshot': {
    edits: [['cluster/src/replication/catch-up.ts', ' || this.#sentIndexes.has(id)', '']],
    violation: /needed after its snapshot/,
    search: { members: 3, faults: ['slow install'], seed: 65 },
  },
  'a source trims past its snapshot before it is asked again': {
    edits: [['cluster/src/paxos/log-copier.ts', "this.#send(peer, { kind: 'wait' })", ';']],
    violation: /did not converge|did not complete/,
    search: { protocol: 'paxos', machine: 'disk', members: 3, faults: ['slow install'], seed: 24 },
  },
  'a rolled-back member is accepted': {
    edits: [['cluster/src/peers/peer-records.ts', 'const fork =', 'return undefined; const fork =']],
    violation: /rolled-back store|stopped/,
    search: { members: 3, faults: ['wrong volume'], seed: 7 },
  },
  'two emptied members found a second cluster': {
    edits: [
      [
        'cluster/src/peers/bootstrap.ts',
        "eligibility.countWitness(from, standing === 'removed', evidence)",
        'undefined',
      ],
      [
        'cluster/src/peers/bootstrap.ts',
        'if (others.includes(undefined)) return',
        'if (this.#context.ticks > 5 && others.includes(undefined)) others.splice(others.indexOf(undefined), 1); if (others.includes(undefined)) return',
      ],
    ],
    violation: /emptied or rolled-back/,
    search: { members: 3, faults: ['wrong volume'], seed: 3 },
  },
}
