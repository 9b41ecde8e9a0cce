import fileStateMachine from '../../../conformance/src/holdfast/stores/file-state-machine.ts'
import lmdbLog from '../../../conformance/src/holdfast/stores/lmdb-log.ts'
import log from '../../../conformance/src/holdfast/stores/log.ts'
import sharedLog from '../../../conformance/src/holdfast/stores/shared-log.ts'
import { testOnRealFiles, testOnSimulatedDisk } from './match-model.ts'
import { snapshotSubject } from './snapshot-subject.ts'

testOnSimulatedDisk({
  name: 'log',
  subject: log.subjects.log,
  examples: [
    // Finds 'the close of a log hides a failed flush'.
    [1384354677, [40105751, 951475300]],
    // Finds 'values deleted before the tail is durable'.
    [43304607, [709599689, 1117174303, 78535672, 902364210, 1963952352]],
  ],
})

testOnSimulatedDisk({
  name: 'Raft storage',
  subject: log.subjects.raft,
  examples: [
    // Finds 'purged prefix not skipped'.
    [206370658, [1779993935, 4034369, 1269797362]],
  ],
})

testOnSimulatedDisk({
  name: 'Paxos storage',
  subject: log.subjects.paxos,
  examples: [
    // Finds 'a Paxos batch goes on after a failed system call'.
    [1125264493, [574086836, 1470641567, 1781314904, 1115776769, 102805768]],
    // Finds 'decided stop sign replaced'.
    [124093404, [570526648, 691238553, 731899661, 2019184497]],
    // Finds 'older Paxos snapshot accepted'.
    [547575697, [175074525, 80167039]],
  ],
})

testOnSimulatedDisk({
  name: 'shared log',
  subject: sharedLog.subjects.log,
  examples: [
    // A poisoned journal kept its lock while it only waited for a descriptor.
    [1887492382, [1279055277, 228936643, 1806214473, 1684071924, 564846580]],
  ],
})

testOnSimulatedDisk({
  name: 'snapshot store',
  subject: snapshotSubject,
  // Its histories take the longest. The slow tier runs ten.
  histories: 2,
  examples: [
    // On Windows, `retain` has nothing to remove, but the directory of a snapshot that was being read remains.
    [2025911272, [1148220603, 780922740, 959999819, 1737640413, 1073387087]],
  ],
  rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
})

testOnSimulatedDisk({
  name: 'file state machine',
  subject: fileStateMachine.subjects['state-machine'],
  examples: [
    // Finds 'the close of a file state hides a failed flush'.
    [1125264493, [1254211049, 857773139, 621275792, 304574147, 1675560750, 574086836]],
  ],
  rare: ['overlappingCalls', 'fullDiskRejections', 'detectedCorruptions'],
})

testOnRealFiles('LMDB log', lmdbLog.subjects.log)
testOnRealFiles('LMDB Paxos storage', lmdbLog.subjects.paxos, [
  // Finds 'a Paxos batch goes on after a failpoint'.
  [
    [
      { fault: 0, seed: 724816989 },
      { fault: 1, seed: 876009929 },
    ],
    1,
  ],
])
