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
  /** Whether each single seed finds it. The others need an unlucky order of messages. */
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

const lostCommand = /where node \d had applied/

export const engineBugs: readonly EngineBug[] = [
  raft('forgotten vote', /node \d granted its vote in term \d+ before that vote was durable/),
  raft('election without a quorum', /in which node \d was already elected|where node \d had applied/),
  raft('commit without a quorum', lostCommand, false),
  raft('early acknowledgement to the client', /node \d acknowledged \S+, but that command was lost/, false),
  raft('truncation by a stale append', /removed entries that it had acknowledged earlier/, false),
  raft('conflict acknowledged early', /acknowledged the entries through index \d+ of term \d+ before/, false),
  paxos('unsynced promise', /node \d promised ballot \(.*\) before that promise was durable/),
  paxos('early accept', /node \d (accepted round|acknowledged \d+ entries in round) .* durable/),
  paxos('forgotten accepted round', /node \d accepted round \(.*\) before that accepted round was durable/),
  paxos('swallowed error', /before (they were|that .* was) durable/),
  paxos(
    'ignored promises',
    /where node \d had applied|stopped on a healthy disk|before they were durable/,
    false,
  ),
]
