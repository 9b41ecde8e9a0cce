// A node process started by restart.mjs. Mode `fill` creates a large state. Mode `serve` opens it, reads one
// key, and simulates a crash.
import { join } from 'node:path'
import {
  encodeCommand,
  FileStateMachine,
  LmdbStateMachine,
  Replica,
  raftReplicatedLog,
} from '../../dist/src/kv/index.js'
import { RaftStorage } from '../../dist/src/raft/index.js'

const [mode, machineName, directory, mebibytes] = process.argv.slice(2)
const valueBytes = 4096
const encodeKey = (number) => Buffer.from(`key-${number}`)

const create = mode === 'fill'
const startedAt = performance.now()
const raft = RaftStorage.open(join(directory, 'raft'), { create })
const Machine = { LmdbStateMachine, FileStateMachine }[machineName]
const machine = new Machine(join(directory, 'state'), { create, snapshots: raft.snapshots })
const replica = await Replica.open(raftReplicatedLog(raft), machine, { snapshots: false })

if (mode === 'serve') {
  const value = machine.get(encodeKey(0))
  process.send({ openMs: performance.now() - startedAt, isFound: value?.value.length === valueBytes })
  replica.simulateCrash()
} else {
  raft.saveSync({ hardState: { currentTerm: 1, votedFor: 1 } })
  const keys = (Number(mebibytes) * 1024 * 1024) / valueBytes
  while (raft.log.lastIndex < keys) {
    const from = raft.log.lastIndex + 1
    const entries = Array.from({ length: 1024 }, (_, at) => {
      const command = { kind: 'put', key: encodeKey(from - 1 + at), value: Buffer.alloc(valueBytes, at) }
      return { index: from + at, term: 1, kind: 'command', data: encodeCommand({ command }) }
    })
    await raft.save({ entries })
    replica.committed(raft.log.lastIndex)
    await replica.settled()
  }
  await replica.takeSnapshot()
  await machine.checkpoint()
  await replica.close()
}
process.disconnect()
