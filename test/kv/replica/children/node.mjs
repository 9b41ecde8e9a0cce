/** A node that goes on until it is killed: appends, commits, and says of each entry that was answered which it is. */
import { writeSync } from 'node:fs'
import { join } from 'node:path'
import {
  encodeCommand,
  FileStateMachine,
  LmdbStateMachine,
  Replica,
  raftReplicatedLog,
} from '../../../../dist/src/kv/index.js'
import { RaftStorage } from '../../../../dist/src/raft/index.js'

const [directory = '', kind = 'files'] = process.argv.slice(2)
const raft = RaftStorage.open(join(directory, 'raft'), { create: true })
const { snapshots } = raft
const machine =
  kind === 'files'
    ? new FileStateMachine(join(directory, 'state'), { create: true, snapshots, segmentBytes: 4096 })
    : new LmdbStateMachine(join(directory, 'state'), { create: true, snapshots })
const replica = await Replica.open(raftReplicatedLog(raft), machine, {
  snapshots: { entries: 20 },
  keepEntries: 5,
})
await raft.save({ hardState: { currentTerm: 1, votedFor: undefined } })
// Alone it needs nobody else to commit what it has.
replica.committed(raft.log.lastIndex)
await replica.settled()
writeSync(1, `opened ${machine.applied().index} ${raft.log.firstIndex}\n`)

/** The value of a key is the index that wrote it. */
function entry(index) {
  const command = { kind: 'put', key: Buffer.from(`key ${index % 7}`), value: Buffer.from(`${index}`) }
  return { index, term: 1, kind: 'command', data: encodeCommand({ command }) }
}

for (;;) {
  const first = raft.log.lastIndex + 1
  const entries = [0, 1, 2].map((offset) => entry(first + offset))
  await raft.save({ entries })
  const results = Promise.all(entries.map((each) => replica.result(each)))
  replica.committed(first + 2)
  for (const { index } of await results) writeSync(1, `told ${index}\n`)
}
