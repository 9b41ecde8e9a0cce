// The smallest engine for a Replica: a single voter, whose entries are committed once they are durable.
import { Replica, raftLog } from '../../dist/src/replica/index.js'

const term = 1

/**
 * Opens a replica on `storage`, and commits its proposals. A failed write closes the replica.
 *
 * @param shouldBlock Decides from the entries whether to save them synchronously.
 */
export async function openSoleLeader(storage, { shouldBlock, ...options }) {
  storage.saveSync({ hardState: { currentTerm: term, votedFor: 1, commit: storage.log.lastIndex } })
  const replica = await Replica.open({ log: raftLog(storage), snapshots: storage.snapshots, ...options })
  let isSaving = false

  function takeEntries() {
    const entries = []
    const append = (data) =>
      entries.push({ index: storage.log.lastIndex + entries.length + 1, term, kind: 'command', data }) > 0
    replica.sendProposals((entry) => replica.admit(entry, append))
    return entries
  }

  async function save() {
    try {
      for (let entries = takeEntries(); entries.length > 0; entries = takeEntries()) {
        if (shouldBlock(entries)) storage.saveSync({ entries })
        else await storage.save({ entries })
        replica.committed(storage.log.lastIndex)
      }
      isSaving = false
    } catch (error) {
      process.emitWarning(error)
      await Promise.allSettled([replica.close()])
    }
  }

  replica.listen({
    onProposals() {
      if (!isSaving) process.nextTick(save)
      isSaving = true
    },
  })
  replica.leaderChanged(true)
  return replica
}
