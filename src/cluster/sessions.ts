/**
 * Session table for proposal deduplication. A proposal can appear in the log more than once, because members
 * retry and networks duplicate messages. The table is derived deterministically from the log and is included
 * in every snapshot.
 *
 * @see Ongaro 2014, section 6.3
 */
import type { Proposal, ProposalId, Session } from './proposal.ts'

/** Table capacity. Above it, the oldest session is evicted and its further proposals are rejected. */
const maxSessions = 1024

interface SessionState {
  readonly startIndex: number
  ackedBelow: number
  /**
   * Results of applied proposals by sequence number, starting at `ackedBelow`. Snapshots do not store
   * results, so proposals restored from one map to `undefined`.
   */
  readonly results: Map<number, { readonly value: unknown } | undefined>
}

/**
 * Outcome of the duplicate check:
 * - `new`: apply the proposal, then call {@link Sessions.recordResult}.
 * - `applied`: the proposal is a duplicate.
 * - `expired`: the table no longer records whether the proposal was applied, so it must be skipped.
 */
export type Verdict =
  | { readonly kind: 'new' | 'expired' }
  | { readonly kind: 'applied'; readonly result: { readonly value: unknown } | undefined }

export interface SessionsRecord {
  readonly evictedThrough: number
  readonly sessions: readonly (readonly [
    nonce: number,
    startIndex: number,
    ackedBelow: number,
    applied: readonly number[],
  ])[]
}

export class Sessions {
  readonly #sessions = new Map<number, SessionState>()
  /** Start index of the last evicted session. Unknown sessions that started at or before it are expired. */
  #evictedThrough = -1

  static fromRecord({ evictedThrough, sessions }: SessionsRecord): Sessions {
    const table = new Sessions()
    table.#evictedThrough = evictedThrough
    for (const [nonce, startIndex, ackedBelow, applied] of sessions)
      table.#sessions.set(nonce, {
        startIndex,
        ackedBelow,
        results: new Map(applied.map((seq) => [seq, undefined])),
      })
    return table
  }

  toRecord(): SessionsRecord {
    const sessions = Array.from(
      this.#sessions,
      ([nonce, { startIndex, ackedBelow, results }]) =>
        [nonce, startIndex, ackedBelow, [...results.keys()]] as const,
    )
    return { evictedThrough: this.#evictedThrough, sessions }
  }

  /** Checks whether a committed proposal is a duplicate, and advances its session's low-water mark. */
  check({ nonce, startIndex, sequence, ackedBelow }: Proposal): Verdict {
    const session = this.#sessions.get(nonce) ?? this.#register({ nonce, startIndex })
    if (session === undefined) return { kind: 'expired' }
    if (ackedBelow > session.ackedBelow) {
      session.ackedBelow = ackedBelow
      for (const seq of session.results.keys()) if (seq < ackedBelow) session.results.delete(seq)
    }
    if (session.results.has(sequence)) return { kind: 'applied', result: session.results.get(sequence) }
    return { kind: sequence < session.ackedBelow ? 'expired' : 'new' }
  }

  recordResult({ nonce, sequence }: ProposalId, value: unknown): void {
    this.#sessions.get(nonce)?.results.set(sequence, { value })
  }

  #register({ nonce, startIndex }: Session): SessionState | undefined {
    if (startIndex <= this.#evictedThrough) return undefined
    const session = { startIndex, ackedBelow: 0, results: new Map() }
    this.#sessions.set(nonce, session)
    if (this.#sessions.size > maxSessions) this.#evictOldest()
    return this.#sessions.get(nonce)
  }

  #evictOldest(): void {
    const [[oldest, { startIndex }]] = [...this.#sessions].sort(
      ([, a], [, b]) => a.startIndex - b.startIndex,
    ) as [[number, SessionState]]
    this.#sessions.delete(oldest)
    this.#evictedThrough = startIndex
  }
}
