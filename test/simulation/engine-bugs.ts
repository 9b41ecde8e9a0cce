/** The bugs of the small engines, and how `simulateEngine` must report them. */
import {
  type EngineFault,
  type EngineReport,
  type SeedOptions,
  simulateEngine,
} from '../../src/simulation/index.ts'
import { type PaxosBug, smallPaxos } from './small-paxos.ts'
import { type RaftBug, smallRaft } from './small-raft.ts'

interface EngineBug {
  readonly name: string
  readonly violation: RegExp
  /** Whether each single seed must find it. */
  readonly isCertain: boolean
  simulate(options: SeedOptions<EngineFault>): Promise<EngineReport>
}

const raft = (bug: RaftBug, violation: RegExp, isCertain = true): EngineBug => ({
  name: `Raft: ${bug}`,
  violation,
  isCertain,
  simulate: (options) => simulateEngine({ ...smallRaft(bug), ...options }),
})

const paxos = (bug: PaxosBug, violation: RegExp, isCertain = true): EngineBug => ({
  name: `Paxos: ${bug}`,
  violation,
  isCertain,
  simulate: (options) => simulateEngine({ ...smallPaxos(bug), ...options }),
})

const lostCommand = /where node \d had applied|stopped on a healthy disk|while it was durable on|went back/

export const engineBugs: readonly EngineBug[] = [
  raft('forgotten vote', /node \d granted its vote in term \d+ before that vote was durable/),
  raft(
    'election without a quorum',
    /became the leader in term \d+ with the durable votes of|already elected/,
  ),
  raft('commit without a quorum', /(applied|acknowledged) \S+ while it was durable on only node \d/),
  raft('early acknowledgement to the client', /acknowledged \S+ while it was durable on only node \d/),
  raft('longest log wins', lostCommand),
  raft('truncation by a stale append', /removed entries that it had acknowledged earlier/, false),
  raft('conflict acknowledged early', /acknowledged the entries through index \d+ of term \d+ before/, false),
  paxos('unsynced promise', /node \d promised ballot \(.*\) before that promise was durable/),
  paxos('early accept', /node \d (accepted round|acknowledged \d+ entries in round) .* durable/),
  paxos('forgotten accepted round', /node \d accepted round \(.*\) before that accepted round was durable/),
  paxos('swallowed error', /before (they were|that .* was) durable|Let that error escape/, false),
  paxos('accepted round not loaded', /reported round .* although it had accepted a later one/),
  paxos('late replacement', /acknowledged \d+ entries in round .* before they were durable/, false),
  paxos('longest log wins', lostCommand, false),
]
