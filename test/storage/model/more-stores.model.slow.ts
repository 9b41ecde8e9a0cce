import sharedLog from '../../../conformance/src/holdfast/stores/shared-log.ts'
import { testOnLmdb, testOnSimulatedDisk } from './match-model.ts'
import { snapshotSubject } from './snapshot-subject.ts'

testOnSimulatedDisk({ name: 'shared Raft storage', subject: sharedLog.subjects.raft })
testOnSimulatedDisk({ name: 'shared Paxos storage', subject: sharedLog.subjects.paxos })
testOnSimulatedDisk({
  name: 'snapshot store',
  subject: snapshotSubject,
  rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
})
testOnLmdb('paxos')
testOnLmdb('raft')
