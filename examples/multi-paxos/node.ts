// Connects the engine to a state machine: applies, compacts and transfers snapshots.
import { buffer } from 'node:stream/consumers'
import type { PaxosLeaderSnapshot, PaxosMessage } from 'holdfast/paxos'
import { Applier, type StateMachine } from 'holdfast/state-machine'
import { type EngineOptions, startEngine } from './engine.ts'

export type NodeMessage = PaxosMessage | { kind: 'snapshot'; info: PaxosLeaderSnapshot; bytes: Uint8Array }

interface NodeOptions<C, R> extends Pick<EngineOptions, 'id' | 'ids' | 'acceptor' | 'limit'> {
  /** A snapshot travels as one message, so limit the size of the state. */
  readonly machine: StateMachine<C, R>
  readonly send: (to: number, message: NodeMessage) => void
  /** Receives the error of a snapshot that could not be taken, sent or installed. The node goes on. */
  readonly onWarning: (error: Error) => void
  /** As in `Applier.open`. */
  readonly minCompactionBytes?: number
}

const commandTimeoutMs = 3000

/** Starts a node, which runs until its process ends. As in the engine, a failed write ends the process. */
export async function startNode<C, R>(options: NodeOptions<C, R>) {
  const { acceptor, machine, send, onWarning, minCompactionBytes } = options
  const { applier } = await Applier.open(acceptor, machine, { minCompactionBytes })
  const pending = new Map<string, (result: R) => void>()
  let isApplying = false
  let isInstalling = false
  const engine = startEngine({
    ...options,
    sendSnapshot: (to) => sendSnapshot(to).catch(onWarning),
    onProgress: () => void apply(),
  })

  /** One call at a time, so that a machine that is slow gets large batches, and catches up. */
  async function apply() {
    if (isApplying) return
    isApplying = true
    while (applier.applied.index < acceptor.decided) {
      for (const { id, result } of await applier.apply()) pending.get(id)?.(result)
      if (applier.isCompactionDue()) applier.compact().catch(onWarning)
    }
    isApplying = false
  }

  async function sendSnapshot(to: number) {
    const info = acceptor.newestSnapshot()
    if (info) send(to, { kind: 'snapshot', info, bytes: await buffer(acceptor.snapshots.open(info.id)) })
    else await applier.compact()
  }

  /** Snapshots that arrive meanwhile are dropped, so that they do not pile up in memory. */
  async function install(info: PaxosLeaderSnapshot, bytes: Uint8Array) {
    if (isInstalling) return
    isInstalling = true
    await acceptor.installSnapshot(info, bytes).catch(onWarning)
    isInstalling = false
    await apply()
  }

  /** Resolves once the command is decided and applied. After a timeout, that may still happen. */
  async function propose(command: C) {
    const { id, data } = applier.encode(command)
    let timer: NodeJS.Timeout | undefined
    return await new Promise<R>((resolve, reject) => {
      pending.set(id, resolve)
      timer = setTimeout(() => reject(new Error('The command has timed out')), commandTimeoutMs)
      engine.propose(data).catch(reject)
    }).finally(() => {
      pending.delete(id)
      clearTimeout(timer)
    })
  }

  return {
    propose,
    receive(message: NodeMessage, sender: number) {
      if (message.kind === 'snapshot') void install(message.info, message.bytes)
      else engine.receive(message, sender)
    },
    status: engine.status,
  }
}
