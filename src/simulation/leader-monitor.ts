/** Watches the leaders after every step. */
import { decodeEnvelope } from '../replica/internal.ts'
import type { MemberProcess } from './member-process.ts'
import type { World } from './world.ts'

interface Reign {
  readonly id: number
  readonly term: number
  /** The session and sequence numbers of the term's entries through `checkedIndex`. */
  readonly entries: Set<string>
  checkedIndex: number
}

export class LeaderMonitor {
  readonly #world: World
  readonly #reigns = new Map<number, Reign>()
  readonly #leading = new WeakSet<MemberProcess>()

  constructor(world: World) {
    this.#world = world
  }

  check(): void {
    const { hosts, history, report } = this.#world
    for (const { id, process, status } of hosts.values()) {
      if (process === undefined || status === undefined) continue
      const { role, term } = status
      if (role !== 'leader') {
        if (this.#leading.delete(process)) report.stepDowns += 1
        continue
      }
      const reign = this.#reigns.get(term) ?? { id, term, entries: new Set(), checkedIndex: 0 }
      this.#leading.add(process)
      report.elections = this.#reigns.set(term, reign).size
      if (reign.id !== id) history.fail(`members ${reign.id} and ${id} were both elected in term ${term}`)
      else this.#checkRetries(reign, process)
    }
  }

  /** A leader that appends retransmissions multiplies its load just when it is overloaded. */
  #checkRetries(reign: Reign, { storage, hasSeenDiskError }: MemberProcess): void {
    if (storage === undefined || hasSeenDiskError) return
    const { log } = storage
    const from = Math.max(reign.checkedIndex, log.purgeBoundary.index) + 1
    if (from > log.lastIndex) return
    reign.checkedIndex = log.lastIndex
    for (const { kind, term, data } of log.entries(from, log.lastIndex + 1)) {
      if (kind !== 'command' || term !== reign.term) continue
      const { session, sequence } = decodeEnvelope(data, storage.name)
      const key = `${session}:${sequence}`
      if (reign.entries.has(key))
        this.#world.history.fail(`member ${reign.id} appended the same proposals twice in term ${term}`)
      reign.entries.add(key)
    }
  }
}
