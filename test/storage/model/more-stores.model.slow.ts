import fileStateMachine from '../../../conformance/src/holdfast/stores/file-state-machine.ts'
import lmdbLog from '../../../conformance/src/holdfast/stores/lmdb-log.ts'
import lmdbStateMachine from '../../../conformance/src/holdfast/stores/lmdb-state-machine.ts'
import sharedLog from '../../../conformance/src/holdfast/stores/shared-log.ts'
import { testOnRealFiles, testOnSimulatedDisk } from './match-model.ts'
import { snapshotSubject } from './snapshot-subject.ts'

testOnSimulatedDisk({ name: 'shared Raft storage', subject: sharedLog.subjects.raft })
testOnSimulatedDisk({ name: 'shared Paxos storage', subject: sharedLog.subjects.paxos })
testOnSimulatedDisk({
  name: 'snapshot store',
  subject: snapshotSubject,
  rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
})
testOnRealFiles('LMDB Raft storage', lmdbLog.subjects.raft)
testOnRealFiles('LMDB state machine', lmdbStateMachine.subjects['state-machine'], [
  // Finds 'the close of an LMDB state hides a failed flush'.
  [[{ fault: 0, seed: 230107677 }], 2],
])
testOnRealFiles('file state machine', fileStateMachine.subjects['state-machine'])
