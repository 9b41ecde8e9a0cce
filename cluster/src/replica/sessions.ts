/**
 * Deduplicates entries, which can be committed more than once because proposers retransmit them.
 *
 * Session IDs never leave the replicas, so callers cannot forge them. Eviction cannot lock a proposer out
 * either: it rejects only entries created before the eviction, and the proposer then creates new ones.
 *
 * @see Ongaro 2014, section 6.3
 */
import type { Envelope, EnvelopeId } from './envelope.ts'

const maxSessions = 1024

interface Session {
  readonly member: number
  readonly maxVersion: number
  /**
   * The table's `evictedThrough` when this record was created. Earlier entries of the session are unknown.
   */
  readonly knownFrom: number
  lastIndex: number
  ackedBelow: number
  /** Applied sequence numbers from `ackedBelow` on. */
  readonly applied: Set<number>
}

/** Plain data, so that it can be stored in a control record as it is. */
export interface SessionTable {
  /** Sessions by ID, least recently used first. */
  readonly sessions: Map<number, Session>
  /** Index of the last entry of any evicted session. */
  evictedThrough: number
}

/**
 * Whether an entry has been applied before. `expired` means that the table cannot tell, because the record of
 * that entry may have been evicted. An expired entry is skipped, like a duplicate.
 */
export type EntryStatus = 'new' | 'duplicate' | 'expired'

export function classifyEntry(table: SessionTable, id: EnvelopeId): EntryStatus {
  const session = table.sessions.get(id.session)
  if (id.baseIndex < (session?.knownFrom ?? table.evictedThrough)) return 'expired'
  if (session === undefined) return 'new'
  return id.sequence < session.ackedBelow || session.applied.has(id.sequence) ? 'duplicate' : 'new'
}

/** Records a new entry, and evicts the least recently used session if the table is full. */
export function recordEntry(table: SessionTable, envelope: Envelope, index: number): void {
  const { sessions } = table
  const { member, maxVersion, sequence, ackedBelow } = envelope
  const session = sessions.get(envelope.session) ?? {
    member,
    maxVersion,
    knownFrom: table.evictedThrough,
    lastIndex: index,
    ackedBelow,
    applied: new Set(),
  }
  session.lastIndex = index
  session.applied.add(sequence)
  if (ackedBelow > session.ackedBelow) {
    session.ackedBelow = ackedBelow
    for (const applied of session.applied) if (applied < ackedBelow) session.applied.delete(applied)
  }
  sessions.delete(envelope.session)
  sessions.set(envelope.session, session)
  for (const [id, { lastIndex }] of sessions) {
    if (sessions.size <= maxSessions) break
    sessions.delete(id)
    table.evictedThrough = lastIndex
  }
}

/** Returns the machine version that `member` announced most recently, or 1 if it has no session. */
export function announcedVersion(table: SessionTable, member: number): number {
  let version = 1
  for (const session of table.sessions.values()) if (session.member === member) version = session.maxVersion
  return version
}
