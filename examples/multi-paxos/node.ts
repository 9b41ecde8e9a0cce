// Connects the engine to the key-value store: recovers, applies, compacts and transfers snapshots.
import { randomUUID } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import type { ApplyResult, Command, KeyValueStore } from 'holdfast/kv'
import type { PaxosLeaderSnapshot, PaxosSnapshotInfo, PaxosStorage } from 'holdfast/paxos'
import { type Message, startEngine } from '../../test/simulation/paxos-engine.ts'

/** A command in the machine's encoding. It carries the leader's time, so that all nodes expire a key alike. */
export interface Entry {
  readonly id: string
  readonly time: number
  readonly command: Uint8Array
}

export type NodeMessage = Message<Entry> | { kind: 'snapshot'; info: PaxosLeaderSnapshot; bytes: Uint8Array }

interface NodeOptions {
  readonly id: number
  readonly ids: readonly number[]
  readonly storage: PaxosStorage<Entry>
  /** A snapshot travels as one message, so limit the size of the state. */
  readonly machine: KeyValueStore
  readonly send: (to: number, message: NodeMessage) => void
  /** Receives the error of a snapshot that could not be taken, sent or installed. The node goes on. */
  readonly onWarning: (error: Error) => void
  /** The least size of the entries between two snapshots. */
  readonly minCompactionBytes: number
}

/** What an entry takes in the log apart from its command. */
const entryCostBytes = 128
const maxPendingCommands = 1000
const commandTimeoutMs = 3000

/** Starts a node, which runs until its process ends. As in the engine, a failed write ends the process. */
export async function startNode(options: NodeOptions) {
  const { storage, machine, send, onWarning, minCompactionBytes } = options
  await machine.disk.open({ storeId: storage.logStore.id })
  // The machine's index is the number of entries that it has applied.
  storage.attachStateMachine({ durableApplied: () => ({ upTo: machine.durableApplied().index }) })
  const { snapshot, replayFrom } = await storage.recover()
  const newest = storage.newestSnapshot()
  // A compaction is due when the entries after the last snapshot are as large as that snapshot.
  let snapshotBytes = newest?.bytes ?? 0
  let newBytes = 0
  for (const { value } of storage.logStore.entries(newest?.upTo, replayFrom)) newBytes += value.length
  await restore(snapshot)

  const pending = new Map<string, (result: ApplyResult) => void>()
  let compaction: Promise<unknown> | undefined
  // An installation trims entries that the machine may be about to read, so it takes turns with applying.
  let turn = Promise.resolve()
  const inTurn = (task: () => Promise<void>) => (turn = turn.then(task))
  const engine = startEngine({
    ...options,
    onProgress: () => inTurn(apply),
    onSnapshotNeeded: (peer) => sendSnapshot(peer).catch(onWarning),
  })

  async function restore(snapshot: PaxosSnapshotInfo | undefined) {
    if (snapshot === undefined) return
    snapshotBytes = snapshot.bytes
    newBytes = 0
    await machine.restore(
      storage.snapshots.open(snapshot.id),
      JSON.parse(new TextDecoder().decode(snapshot.control)),
    )
  }

  async function apply() {
    const from = machine.applied().index
    // If the machine made an entry durable before the log did, a crash would leave it ahead of the log.
    const to = Math.min(storage.getDecidedIdx(), storage.logStore.durableIndex)
    for (const { id, time, command } of to > from ? storage.getEntries(from, to) : []) {
      const index = machine.applied().index + 1
      const at = { index, term: 0, time, revision: index }
      const [result] = await machine.applyBatch([{ ...at, command: machine.codec.decode(command) }], at)
      newBytes += command.length + entryCostBytes
      if (result) pending.get(id)?.(result)
    }
    if (newBytes >= Math.max(minCompactionBytes, snapshotBytes)) startCompaction()
  }

  /** Nothing awaits a compaction, and its failure does not stop the node. */
  function startCompaction() {
    compaction ??= compact()
      .catch(onWarning)
      .finally(() => (compaction = undefined))
  }

  async function compact() {
    newBytes = 0
    const { at, data, isPinned, release } = await machine.snapshot()
    const written = await storage
      .compact({ upTo: at.index, control: Buffer.from(JSON.stringify(at)) }, data, { isPinned })
      .finally(release)
    snapshotBytes = written?.bytes ?? snapshotBytes
  }

  async function sendSnapshot(peer: number) {
    const newest = storage.newestSnapshot()
    if (newest === undefined) return startCompaction()
    const info = { ...newest, ballot: engine.status().term }
    send(peer, { kind: 'snapshot', info, bytes: await buffer(storage.snapshots.open(newest.id)) })
  }

  async function install(info: PaxosLeaderSnapshot, bytes: Uint8Array) {
    await restore(await storage.installSnapshot(info, bytes).catch((error) => void onWarning(error)))
  }

  /** Resolves once the command is decided and applied. After a timeout, that may still happen. */
  function propose(command: Command) {
    return new Promise<ApplyResult>((resolve, reject) => {
      if (pending.size >= maxPendingCommands) throw new RangeError('Too many commands are pending')
      const id = randomUUID()
      engine.propose({ id, time: Date.now(), command: machine.codec.encode(command) })
      const timer = setTimeout(
        () => pending.delete(id) && reject(new Error('The command has timed out')),
        commandTimeoutMs,
      )
      pending.set(id, (result) => {
        clearTimeout(timer)
        pending.delete(id)
        resolve(result)
      })
    })
  }

  return {
    propose,
    /** Resolves once the machine has all that was decided before the call, so that a read is linearizable. */
    readBarrier: () => propose({ kind: 'noop' }),
    receive(message: NodeMessage, sender: number) {
      if (message.kind === 'snapshot') void inTurn(() => install(message.info, message.bytes))
      else engine.receive(message, sender)
    },
    status: engine.status,
  }
}
