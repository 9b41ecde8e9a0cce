import fileStateMachine from '../../../conformance/src/holdfast/stores/file-state-machine.ts'
import lmdbLog from '../../../conformance/src/holdfast/stores/lmdb-log.ts'
import log from '../../../conformance/src/holdfast/stores/log.ts'
import sharedLog from '../../../conformance/src/holdfast/stores/shared-log.ts'
import { testOnRealFiles, testOnSimulatedDisk } from './match-model.ts'
import { snapshotSubject } from './snapshot-subject.ts'
import * as stored from './stored-histories.ts'

testOnSimulatedDisk({ name: 'log', subject: log.subjects.log, stored: stored.logHistories })
testOnSimulatedDisk({ name: 'Raft storage', subject: log.subjects.raft, stored: stored.raftHistories })
testOnSimulatedDisk({ name: 'Paxos storage', subject: log.subjects.paxos, stored: stored.paxosHistories })
testOnSimulatedDisk({
  name: 'shared log',
  subject: sharedLog.subjects.log,
  stored: stored.sharedLogHistories,
})

testOnSimulatedDisk({
  name: 'snapshot store',
  subject: snapshotSubject,
  // Its histories take the longest. The slow tier runs ten.
  histories: 2,
  stored: stored.snapshotHistories,
  rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
})

testOnSimulatedDisk({
  name: 'file state machine',
  subject: fileStateMachine.subjects['state-machine'],
  stored: stored.fileStateHistories,
  rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
})

testOnRealFiles('LMDB log', lmdbLog.subjects.log)
testOnRealFiles('LMDB Paxos storage', lmdbLog.subjects.paxos, stored.lmdbPaxosHistories)
