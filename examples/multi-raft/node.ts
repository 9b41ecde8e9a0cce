// A node with any number of Raft groups in one shared journal. Each group runs the engine of `examples/embed`.
import { listSharedLogs, removeSharedLog, SharedJournal, type StoreObserver } from 'holdfast'
import { RaftStorage } from 'holdfast/raft'
import pLimit from 'p-limit'
import type { Message } from '../embed/engine.ts'
import { type RaftNode, startNode as startEngine } from '../embed/node.ts'
import { ListMachine } from './machine.ts'

interface NodeOptions {
  readonly id: number
  /** The members of every group. */
  readonly ids: readonly number[]
  /** Created by `holdfast init --shared`. */
  readonly directory: string
  readonly observer: StoreObserver
  readonly send: (to: number, group: string, message: Message) => void
  /** Called when a group stops or cannot start. To try again, close the node and start it anew. */
  readonly onFailed: (group: string, error: Error) => void
  /** Called when a group could not take or send a snapshot. It goes on. */
  readonly onWarning: (group: string, error: Error) => void
  /** As in `Applier.open`. Each group keeps up to twice as much log, even if its state is small. */
  readonly minCompactionBytes: number
}

interface Group {
  readonly storage: RaftStorage
  readonly machine: ListMachine
  readonly engine: RaftNode<string, boolean>
}

/** Starts every group that the journal holds. The journal is the only record of which groups exist. */
export async function startNode({
  directory,
  observer,
  send,
  onFailed,
  onWarning,
  ...settings
}: NodeOptions) {
  // The logs and snapshots of all groups report to the journal's observer.
  const journal = SharedJournal.open(directory, { observer })
  // Each recovery opens files, so recovering all groups at once could exhaust the descriptors.
  const limitRecoveries = pLimit(8)
  // Snapshots share Node's four I/O threads with the journal. Leave some of those free for votes and entries.
  const limitSnapshots = pLimit(2)
  const groups = new Map<string, Group>()

  async function start(name: string, create: boolean) {
    const storage = RaftStorage.openShared(journal, name, { create })
    const machine = new ListMachine()
    const engine = await startEngine({
      ...settings,
      storage,
      machine,
      limitSnapshots,
      send: (to, message) => send(to, name, message),
      onFailed: (error) => onFailed(name, error),
      onWarning: (error) => onWarning(name, error),
    })
    groups.set(name, { storage, machine, engine })
  }

  // A group that cannot start must not keep the others from starting.
  await limitRecoveries.map(listSharedLogs(journal), (name) =>
    start(name, false).catch((error) => onFailed(name, error)),
  )

  return {
    groups: groups as ReadonlyMap<string, Group>,
    /** Await it before you remove the group. */
    createGroup: (name: string) => start(name, true),
    /** Deletes the log, the vote and the snapshots. A crash leaves either all of them or none. */
    async removeGroup(name: string) {
      const group = groups.get(name)
      groups.delete(name)
      await group?.engine.close()
      removeSharedLog(journal, name)
    },
    /** A message never creates a group, because this node may have removed that group, with its vote. */
    receive: (name: string, message: Message) => groups.get(name)?.engine.receive(message),
    tick() {
      for (const { engine } of groups.values()) void engine.tick()
    },
    async close() {
      const closing = Array.from(groups.values(), ({ engine }) => engine.close())
      groups.clear()
      await Promise.all(closing).finally(() => journal.close())
    },
  }
}
