/**
 * Linearizability checker for reads and writes. A history is linearizable if each operation could have taken
 * effect atomically between its call and its return. Uses the algorithm of Wing and Gong (1993) with Lowe's
 * memoization (2017), as Porcupine does.
 */

/** One call to a key-value store, as its client saw it. */
export interface Operation {
  readonly kind: 'read' | 'write'
  readonly key: string
  /** The value written or read, or `undefined` if the key is absent. */
  readonly value: string | undefined
  /** Call time, on a clock or counter shared by all clients. */
  readonly calledAt: number
  /** Return time, or `undefined` if the outcome is unknown. Such a write may take effect later, or never. */
  readonly returnedAt: number | undefined
}

/** The point at which a key's operations cannot be linearized. */
export interface Violation {
  readonly key: string
  /** The longest valid linearization found. */
  readonly linearized: readonly Operation[]
  /** Operations that real-time order allows next. None of them is consistent with the values read. */
  readonly next: readonly Operation[]
}

/** Returns a violation, or `undefined` if `history` is linearizable. All keys are initially absent. */
export function findViolation(history: readonly Operation[]): Violation | undefined {
  const byKey = new Map<string, Operation[]>()
  for (const operation of history) {
    const group = byKey.get(operation.key) ?? []
    if (group.length === 0) byKey.set(operation.key, group)
    group.push(operation)
  }
  // Linearizability is compositional, so each key can be checked separately.
  for (const [key, operations] of byKey) {
    const violation = findViolationOfKey(key, operations)
    if (violation !== undefined) return violation
  }
  return undefined
}

/** A backtracking frame: the chosen operation and the untried alternatives. */
interface Step {
  readonly position: number
  readonly valueBefore: string | undefined
  readonly alternatives: number[]
}

function findViolationOfKey(key: string, operations: readonly Operation[]): Violation | undefined {
  const remaining = new RemainingOperations(operations)
  const visited = new Set<string>()
  const steps: Step[] = []
  let value: string | undefined
  let alternatives = remaining.choices(value)
  let violation: Violation = { key, linearized: [], next: remaining.next() }
  while (!remaining.isComplete) {
    const position = alternatives.pop()
    if (position !== undefined) {
      steps.push({ position, valueBefore: value, alternatives })
      value = remaining.take(position).value
      const state = `${remaining.memoKey()}${JSON.stringify(value)}`
      alternatives = visited.has(state) ? [] : remaining.choices(value)
      visited.add(state)
      continue
    }
    if (steps.length > violation.linearized.length)
      violation = {
        key,
        linearized: steps.map((step) => remaining.at(step.position)),
        next: remaining.next(),
      }
    const step = steps.pop()
    if (step === undefined) return violation
    remaining.putBack(step.position)
    value = step.valueBefore
    alternatives = step.alternatives
  }
  return undefined
}

/** Doubly linked list of a key's operations that are not linearized yet, ordered by call time. */
class RemainingOperations {
  /** All operations. Positions are one-based indexes into this array. */
  readonly #operations: readonly Operation[]
  /** Links by position. Position 0 is the sentinel at the start of the list. */
  readonly #previous: number[]
  readonly #next: number[]
  #length = 0
  /** Number of remaining operations that have a return time. */
  #returned = 0
  /** Number of remaining reads and writes of each value. */
  readonly #counts = {
    read: new Map<string | undefined, number>(),
    write: new Map<string | undefined, number>(),
  }

  constructor(operations: readonly Operation[]) {
    const seen = new Set(operations.filter(hasReturned).map(({ kind, value }) => kind === 'read' && value))
    // An operation with an unknown outcome can be ignored unless a read observed its value.
    const relevant = operations.filter(
      (operation) => hasReturned(operation) || (operation.kind === 'write' && seen.has(operation.value)),
    )
    this.#operations = relevant.sort((a, b) => a.calledAt - b.calledAt)
    this.#previous = Array.from({ length: relevant.length + 2 }, (_, position) => position - 1)
    this.#next = Array.from({ length: relevant.length + 2 }, (_, position) => position + 1)
    for (const position of relevant.keys()) this.#count(position + 1, 1)
  }

  /** Whether only operations with unknown outcomes remain. They need not be linearized. */
  get isComplete(): boolean {
    return this.#returned === 0
  }

  at(position: number): Operation {
    return this.#operations[position - 1] as Operation
  }

  take(position: number): Operation {
    const [previous, next] = [this.#previous[position] ?? 0, this.#next[position] ?? 0]
    this.#next[previous] = next
    this.#previous[next] = previous
    return this.#count(position, -1)
  }

  /** Undoes the last {@link take} that was not undone. */
  putBack(position: number): Operation {
    this.#next[this.#previous[position] ?? 0] = position
    this.#previous[this.#next[position] ?? 0] = position
    return this.#count(position, 1)
  }

  /** Returns the operations that were called before any remaining operation returned. */
  next(): Operation[] {
    return [...this.#callable()].map((position) => this.at(position))
  }

  /**
   * Returns the positions that can be linearized next when the key has `value`. The write that returned first
   * is the likeliest, so it goes last, where the caller pops it first.
   */
  choices(value: string | undefined): number[] {
    const writes: number[] = []
    let unread: number | undefined
    for (const position of this.#callable()) {
      const operation = this.at(position)
      if (operation.kind === 'write') {
        writes.push(position)
        if (this.#remaining('read', operation.value) === 0) unread = position
      } else if (operation.value === value) {
        // A matching read has no side effects, so it is always safe to linearize it first.
        return [position]
      }
    }
    // Dead end: any write would overwrite a value that a remaining read needs and no write can restore.
    if (this.#remaining('read', value) > 0 && this.#remaining('write', value) === 0) return []
    // The value must be overwritten anyway, so it is safe to linearize a write that is never read.
    if (unread !== undefined) return [unread]
    return writes.sort((a, b) => returnTime(this.at(b)) - returnTime(this.at(a)))
  }

  /** Returns a memoization key that identifies the set of remaining operations. */
  memoKey(): string {
    const gaps: number[] = []
    let position = this.#next[0] ?? 0
    // Stop at the suffix from which no operation has been taken.
    while (position + this.#length - gaps.length <= this.#operations.length) {
      gaps.push(position)
      position = this.#next[position] ?? 0
    }
    return `${gaps} ${position} `
  }

  *#callable(): Generator<number> {
    let until = Number.POSITIVE_INFINITY
    for (
      let position = this.#next[0] ?? 0;
      position <= this.#operations.length;
      position = this.#next[position] ?? 0
    ) {
      const { calledAt, returnedAt = until } = this.at(position)
      if (calledAt > until) return
      until = Math.min(until, returnedAt)
      yield position
    }
  }

  #count(position: number, change: 1 | -1): Operation {
    const operation = this.at(position)
    this.#length += change
    if (hasReturned(operation)) this.#returned += change
    const { kind, value } = operation
    this.#counts[kind].set(value, this.#remaining(kind, value) + change)
    return operation
  }

  #remaining(kind: Operation['kind'], value: string | undefined): number {
    return this.#counts[kind].get(value) ?? 0
  }
}

function returnTime({ returnedAt = Number.POSITIVE_INFINITY }: Operation): number {
  return returnedAt
}

function hasReturned({ returnedAt }: Operation): boolean {
  return returnedAt !== undefined
}
