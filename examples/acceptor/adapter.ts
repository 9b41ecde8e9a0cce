/** Presents the acceptor to the crash tests as a key-value store: a cluster of one node, which always leads. */

import { defineAdapter } from 'holdfast/conformance'
import { openLmdbLog } from 'holdfast/lmdb'
import { zeroBallot } from 'holdfast/paxos'
import { Acceptor } from './acceptor.ts'

const ballot = { ...zeroBallot, n: 1 }

export default defineAdapter({
  name: 'acceptor',
  kind: 'key-value',
  volatileFiles: ['lock.mdb'],
  async open(directory) {
    const acceptor = new Acceptor(openLmdbLog(directory, { create: true }))
    // Promising again would hide a lost promise.
    if (acceptor.storage.nextIndex === 0) await acceptor.prepare(ballot)
    return acceptor
  },
  async set(acceptor, { key, value }) {
    const index = acceptor.storage.nextIndex
    const isAccepted = await acceptor.accept({ ballot, from: index, entries: [[key, value]], end: index + 1 })
    if (!isAccepted) throw new Error(`Entry ${index} was refused`)
    acceptor.decide(ballot, index + 1)
    if (index % 10 === 9) acceptor.compact()
  },
  read(acceptor) {
    const { snapshot, entries } = acceptor.read()
    return { values: Object.fromEntries([...snapshot, ...entries]) }
  },
  close: ({ storage }) => storage.close(),
  simulateCrash: ({ storage }) => storage.abort(),
})
