/**
 * The follower that `kill.slow.ts` kills. In a loop, it accepts a new round, applies, compacts, installs and restores.
 * Before each step, it prints the name of that step and what it has acknowledged.
 */
import assert from 'node:assert/strict'
import { writeSync } from 'node:fs'
import { SimulatedDisk } from 'holdfast/disk'
import { FileStateMachine } from 'holdfast/kv'
import { Acceptor, type Ballot } from 'holdfast/paxos'
import { Applier } from 'holdfast/state-machine'
import { commandAt, openFollower, type Step, timeAt } from './kill-history.ts'

const [directory = ''] = process.argv.slice(2)
const entriesPerStep = 20

const { acceptor, applier } = await openFollower(directory)
const leader = Acceptor.open('/leader', { fileSystem: new SimulatedDisk(), create: true })
const { applier: leaderApplier } = await Applier.open(leader, new FileStateMachine(leader))
const acknowledged = { promise: 0, round: 0, decided: 0 }

/** Gives the leader a new ballot, and a log of `end` entries of which the last 10 are undecided. */
async function lead(end: number): Promise<Ballot> {
  const ballot = { configId: 0, n: Math.max(acceptor.promise.n, leader.promise.n) + 1, priority: 0, pid: 1 }
  const from = leader.decided
  const entries = Array.from({ length: end - from }, (_, at) => {
    const index = from + at + 1
    return leaderApplier.encode(commandAt(index), { time: timeAt(index) }).data
  })
  await leader.accept({ kind: 'entries', ballot, round: ballot, from, entries, end, decided: end - 10 })
  await leaderApplier.apply()
  return ballot
}

function announce(step: Step): void {
  writeSync(1, `${JSON.stringify({ step, ...acknowledged })}\n`)
}

for (let turn = 0; ; turn++) {
  // The leader has encoded its undecided entries anew, so they differ from those of the follower in their IDs.
  const ballot = await lead(Math.max(acceptor.length, leader.length) + entriesPerStep)
  for (let from = acceptor.decided; acknowledged.round < ballot.n;) {
    const message = leader.read(ballot, from, { maxEntries: 4 })
    assert(message.kind === 'entries')
    announce('accept')
    const reply = await acceptor.accept(message)
    assert(reply.kind !== 'refused')
    acknowledged.promise = ballot.n
    if (reply.kind === 'behind') from = reply.from
    else Object.assign(acknowledged, { round: ballot.n, decided: message.decided })
  }

  announce('apply')
  await applier.apply()

  announce('compact')
  await applier.compact({ keepPrevious: turn % 2 === 0 })

  await lead(leader.length + entriesPerStep)
  await leaderApplier.compact()
  const snapshot = leader.newestSnapshot()
  assert(snapshot !== undefined)
  announce('install')
  assert(await acceptor.installSnapshot(snapshot, leader.snapshots.open(snapshot.id)))
  Object.assign(acknowledged, { promise: snapshot.ballot.n, decided: snapshot.upTo })

  announce('restore')
  await applier.apply()
}
