/**
 * The log of a round that a node has not accepted yet. It arrives in messages of any size, and stays in memory from
 * the node's decided index on.
 *
 * ```text
 *                    decided here           decided by the sender        end
 *   stored log   ---------|=====================
 *   buffer                |==========================|==========.........|
 *                         from                                  next
 * ```
 *
 * The round can be stored only with the whole log, because a shorter log of that round could win the next election.
 * Decided entries can be stored under the old round, provided that the node gives up no entry that may be chosen.
 * So they are stored once they reach the end of the stored log, or once one of them differs from the stored entry.
 */
import { compareBytes } from '../../base/codec/index.ts'
import type { LogStore } from '../log/index.ts'
import type { Ballot } from './ballot.ts'
import type { EntriesMessage } from './messages.ts'

export class IncomingRound {
  readonly ballot: Ballot
  #from = 0
  #entries: Uint8Array[] = []
  /**
   * The lowest `end` of any message. Each is at least the length that the leader has adopted, so any one suffices,
   * whereas the highest would keep moving away under load.
   */
  #end = Number.POSITIVE_INFINITY
  #decided = 0
  /** The decided entries below this index equal the stored ones. */
  #equalUpTo = 0

  constructor(ballot: Ballot) {
    this.ballot = { ...ballot }
  }

  /** The index of the first entry that is missing. */
  get next(): number {
    return this.#from + this.#entries.length
  }

  /** The index up to which the buffer is known to be decided. It can be below its start. */
  get decided(): number {
    return Math.min(this.#decided, this.next)
  }

  get isComplete(): boolean {
    return this.next >= this.#end
  }

  get entries(): readonly Uint8Array[] {
    return this.#entries
  }

  /** Drops the entries below the node's decided index, which it has stored or installed. */
  startAt(from: number): void {
    this.#entries.splice(0, from - this.#from)
    this.#from = from
  }

  /** Copies the entries that continue the buffer. */
  add({ from, entries, end, decided }: EntriesMessage): void {
    this.#end = Math.min(this.#end, end)
    this.#decided = Math.max(this.#decided, decided)
    if (from <= this.next)
      for (const entry of entries.slice(this.next - from)) this.#entries.push(new Uint8Array(entry))
  }

  /** Returns the decided entries, if they may replace the undecided entries of `log`. Otherwise it returns none. */
  storableEntries(log: LogStore): Uint8Array[] {
    const { decided } = this
    const isStorable = decided > this.#from && (decided >= log.nextIndex || this.#contradicts(log))
    return isStorable ? this.#entries.slice(0, decided - this.#from) : []
  }

  #contradicts(log: LogStore): boolean {
    this.#equalUpTo = Math.max(this.#equalUpTo, this.#from)
    while (this.#equalUpTo < this.decided)
      for (const stored of log.read(this.#equalUpTo, this.decided, { maxBytes: 2 ** 20 })) {
        if (compareBytes(stored, this.#entries[this.#equalUpTo - this.#from] as Uint8Array) !== 0) return true
        this.#equalUpTo += 1
      }
    return false
  }
}
