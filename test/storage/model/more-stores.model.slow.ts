import fileStateMachine from '../../../conformance/src/holdfast/stores/file-state-machine.ts'
import lmdbLog from '../../../conformance/src/holdfast/stores/lmdb-log.ts'
import lmdbStateMachine from '../../../conformance/src/holdfast/stores/lmdb-state-machine.ts'
import { open } from '../../../conformance/src/holdfast/stores/log.ts'
import sharedLog from '../../../conformance/src/holdfast/stores/shared-log.ts'
import { paxosSubject } from '../../../conformance/src/holdfast/subjects/paxos.ts'
import { testOnRealFiles, testOnSimulatedDisk } from './match-model.ts'
import { snapshotSubject } from './snapshot-subject.ts'
import { fileStateFailpointHistories, lmdbStateHistories } from './stored-histories.ts'

testOnSimulatedDisk({ name: 'shared Raft storage', subject: sharedLog.subjects.raft })
testOnSimulatedDisk({ name: 'shared Paxos storage', subject: sharedLog.subjects.paxos })
testOnSimulatedDisk({ name: 'lenient Paxos storage', subject: paxosSubject(open, { strict: false }) })
testOnSimulatedDisk({
  name: 'snapshot store',
  subject: snapshotSubject,
  rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
})
testOnRealFiles('LMDB Raft storage', lmdbLog.subjects.raft)
testOnRealFiles('LMDB state machine', lmdbStateMachine.subjects['state-machine'], lmdbStateHistories)
testOnRealFiles('file state machine', fileStateMachine.subjects['state-machine'], fileStateFailpointHistories)
