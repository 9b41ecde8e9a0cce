/** Detects that the disk or the state machine has stopped making progress. It needs only ticks, not the loop. */
import type { MemberContext } from '../context/member-context.ts'
import type { Peers } from './peers.ts'

/** Election timeouts after which a state machine counts as stalled. A log write is given only one. */
const applyStallTimeouts = 5

export class StallDetector {
  readonly #context: MemberContext
  readonly #peers: Peers
  readonly #diskTimer = new StallTimer()
  readonly #applyTimer = new StallTimer()

  constructor(context: MemberContext, peers: Peers) {
    this.#context = context
    this.#peers = peers
  }

  /** Updates `MemberContext.isStalled`, and returns whether the disk is stalled. */
  tick(): boolean {
    const context = this.#context
    const { driver, replica, electionTicks } = context
    const { isWriting, completedWrites, isApplying } = driver.backlog
    const isDiskStalled = this.#diskTimer.tick(isWriting, completedWrites) >= electionTicks
    const applyTicks = this.#applyTimer.tick(isApplying, replica.applied.index)
    const isStalled = isDiskStalled || applyTicks >= applyStallTimeouts * electionTicks
    if (isStalled !== context.isStalled) {
      context.isStalled = isStalled
      context.emit({ kind: 'stall', isStalled })
      this.#peers.broadcastReport()
    }
    return isDiskStalled
  }
}

class StallTimer {
  #position: number | undefined
  #ticks = 0

  /** Returns the number of consecutive ticks for which work has been pending at the same `position`. */
  tick(isPending: boolean, position: number): number {
    this.#ticks = isPending && position === this.#position ? this.#ticks + 1 : 0
    this.#position = position
    return this.#ticks
  }
}
