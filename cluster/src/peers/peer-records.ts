/** Records each peer's progress, in order to detect a store that was emptied or rolled back. */

import { createCborCodec, WriteFailedError } from 'holdfast'
import { writeReserved } from 'holdfast/internal'
import { peerRecordsKey } from '../context/identity.ts'
import type { PeerContext } from '../context/member-context.ts'
import type { MemberRun, PeerRecord, PeerReport } from '../context/peer-report.ts'

const codec = createCborCodec<Map<number, PeerRecord>>()
const saveIntervalTicks = 100

/**
 * Checks that `run` is either the `earlier` run or a later run on the same volume. Returns a description of
 * the evidence if it is neither, and otherwise `undefined`.
 */
export function findFork(
  run: MemberRun,
  earlier: Pick<PeerRecord, 'storageId' | 'starts' | 'runId'>,
): string | undefined {
  if (run.storageId !== earlier.storageId) return 'its peers know a different store'
  const age = run.starts - earlier.starts
  // Compare ids as well as counts, because an old copy reaches any count if it is restarted often enough.
  const isFork = age < 0 || (age < run.runIds.length && run.runIds[age] !== earlier.runId)
  return isFork ? `it is a copy taken before the member's run ${earlier.starts}` : undefined
}

/** Compares `run` with the earlier state in `record`, and describes any evidence of a rollback. */
export function findRollback(run: MemberRun, record: PeerRecord | undefined): string | undefined {
  if (record === undefined) return undefined
  const fork = findFork(run, record)
  if (fork !== undefined || run.starts === record.starts) return fork
  if (run.startTerm < record.ackedTerm)
    return `it reached term ${record.ackedTerm}, but is now at ${run.startTerm}`
  // Only the leader of a later term may truncate acknowledged entries, and never applied ones.
  const index = Math.max(record.applied, run.startTerm === record.ackedTerm ? record.ackedIndex : 0)
  const [startIndex = 0] = run.startIndexes
  if (startIndex < index) return `its log reached index ${index}, but now ends at ${startIndex}`
  // A copy that has run elsewhere may since have grown past that index, with other entries.
  const lowest = Math.min(...run.startIndexes.slice(0, run.starts - record.starts))
  return lowest < record.applied
    ? `its log reached index ${record.applied}, but a later run began at ${lowest}`
    : undefined
}

export class PeerRecords {
  readonly #context: PeerContext
  readonly #records: Map<number, PeerRecord>
  #isDirty = false
  #writes = 0

  constructor(context: PeerContext) {
    const stored = context.store.logStore.getMeta(peerRecordsKey)
    this.#context = context
    this.#records = stored ? codec.decode(stored) : new Map()
  }

  /** Whether this member has ever met a peer that it does not know to be removed. */
  get hasPeers(): boolean {
    return [...this.#records.keys()].some((id) => !this.#context.membership.removed.includes(id))
  }

  get(id: number): PeerRecord | undefined {
    return this.#records.get(id)
  }

  /** Records the report of an admitted peer. */
  update(id: number, { storageId, starts, runIds: [runId = 0], applied }: PeerReport): void {
    const known = this.#records.get(id)
    if (known?.starts === starts && known.applied >= applied) return
    const latest = { storageId, starts, runId, applied: Math.max(applied, known?.applied ?? 0) }
    this.#records.set(id, { ackedTerm: 0, ackedIndex: 0, ...known, ...latest })
    this.#isDirty = true
    if (known?.starts !== starts) void this.save()
  }

  /** Records what the peers have acknowledged to the driver, which is more recent than any report. */
  noteProgress(): void {
    for (const [id, { term, index }] of this.#context.acknowledged()) {
      const known = this.#records.get(id)
      if (known) this.#records.set(id, { ...known, ackedTerm: term, ackedIndex: index })
    }
  }

  tick(): void {
    if (this.#context.ticks % saveIntervalTicks === 0 && this.#writes === 0) void this.save()
  }

  /** Never rejects. Losing the records only weakens the detection. */
  async save(): Promise<void> {
    const { store, membership } = this.#context
    for (const id of membership.removed) if (this.#records.delete(id)) this.#isDirty = true
    if (!this.#isDirty) return
    this.#isDirty = false
    this.#writes += 1
    try {
      await store.logStore.write([writeReserved(peerRecordsKey, codec.encode(this.#records))])
    } catch (error) {
      this.#isDirty = true
      if (!(error instanceof WriteFailedError) || error.inDoubt) this.#context.fail(error)
    }
    this.#writes -= 1
  }
}
