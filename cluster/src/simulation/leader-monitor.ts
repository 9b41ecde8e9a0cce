/** Observes the events of one process, and checks the invariants that a leader must maintain. */
import { SnapshotError } from 'holdfast'
import type { MemberEvent } from '../context/events.ts'
import { decodeEnvelope, type ReplicaLog } from '../replica/index.ts'
import type { World } from './world.ts'

export class LeaderMonitor {
  /** The leader that the process knows, and its term. */
  leader: number | undefined
  term = 0
  readonly #world: World
  readonly #id: number
  /** The session and sequence numbers of the term's entries through `#checkedIndex`. */
  readonly #entries = new Set<string>()
  #checkedIndex = 0
  readonly #corruptSends = new Set<string>()
  readonly #connected = new Set<number>()
  /** The snapshots sent in this term, until the connection changes after the follower has loaded its own. */
  readonly #snapshotIndexes = new Map<number, number>()

  constructor(world: World, id: number) {
    this.#world = world
    this.#id = id
  }

  record(event: MemberEvent, log: ReplicaLog): void {
    if (event.kind === 'leader') this.#recordLeader(event.leader, event.term, log)
    if (event.kind === 'snapshot-sent' && !event.error) this.#recordSnapshot(event.peer, event.index, log)
    if (
      event.kind === 'snapshot-sent' &&
      event.error instanceof SnapshotError &&
      event.error.kind === 'corrupt'
    )
      this.#recordCorruptSend(event.peer, event.error)
    if (event.kind !== 'connection') return
    const matchIndex = this.#world.hosts.get(this.#id)?.status?.progress[event.peer]
    if (matchIndex === undefined || matchIndex >= (this.#snapshotIndexes.get(event.peer) ?? 0))
      this.#snapshotIndexes.delete(event.peer)
    if (event.isConnected) this.#connected.add(event.peer)
    else this.#connected.delete(event.peer)
  }

  /** Checks that the leader appends no retransmissions, which would multiply its load during an overload. */
  checkRetries(log: ReplicaLog): void {
    if (this.leader !== this.#id) return
    const from = Math.max(this.#checkedIndex, log.purgeBoundary.index) + 1
    if (from > log.lastIndex) return
    this.#checkedIndex = log.lastIndex
    for (const { term, data } of log.entries(from, log.lastIndex + 1, Number.MAX_SAFE_INTEGER)) {
      if (data.length === 0 || (term !== 0 && term !== this.term)) continue
      const { session, sequence, isConfig } = decodeEnvelope(data, log.name)
      if (isConfig) continue
      const key = `${session}:${sequence}`
      if (this.#entries.has(key))
        this.#world.history.fail(`member ${this.#id} appended the same proposals twice in term ${this.term}`)
      this.#entries.add(key)
    }
  }

  /** Checks, before a snapshot is sent, that the leader has retained the log after the previous one. */
  checkRetention(peer: number, log: ReplicaLog): void {
    const { history, schedule } = this.#world
    const index = this.#snapshotIndexes.get(peer)
    this.#snapshotIndexes.delete(peer)
    if (schedule.tuning.maxRetainedLogBytes !== undefined || index === undefined) return
    if (index < log.purgeBoundary.index)
      history.fail(`member ${this.#id} purged the log that member ${peer} needed after its snapshot`)
  }

  #recordLeader(leader: number | undefined, term: number, log: ReplicaLog): void {
    const { history, report, schedule } = this.#world
    if (this.leader === this.#id) report.stepDowns += 1
    if (leader === this.#id) report.elections += 1
    // Record a leader only once it has a follower, because its own vote may not be durable before then.
    else if (leader !== undefined) history.recordLeader(leader, term)
    this.leader = leader
    this.term = term
    // Paxos entries have no term by which to recognize those of earlier leaders.
    this.#checkedIndex = schedule.tuning.protocol === 'paxos' ? log.lastIndex : 0
    this.#entries.clear()
    this.#snapshotIndexes.clear()
  }

  #recordCorruptSend(peer: number, { snapshot }: SnapshotError): void {
    const key = `${snapshot}:${peer}:${this.term}`
    if (this.#corruptSends.has(key))
      this.#world.history.fail(`member ${this.#id} sent the same corrupt snapshot to member ${peer} twice`)
    this.#corruptSends.add(key)
  }

  #recordSnapshot(peer: number, index: number, log: ReplicaLog): void {
    if (this.leader === this.#id && this.#connected.has(peer) && index >= log.purgeBoundary.index)
      this.#snapshotIndexes.set(peer, index)
  }
}
