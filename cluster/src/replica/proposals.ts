/** Batches this replica's proposals into entries, and retransmits them until they are applied or time out. */
import { OverloadedError } from 'holdfast'
import { messageOf, notify } from 'holdfast/internal'
import type { ProposalOutcome } from '../base/index.ts'
import { type EncodedProposal, type EnvelopeId, encodeEnvelope } from './envelope.ts'
import { NotCommittedError, OutcomeUnknownError, ResultLostError } from './errors.ts'
import type { ReplicaSettings } from './options.ts'
import { classifyEntry, type SessionTable } from './sessions.ts'

const maxEntryBytes = 256 * 1024
/** The send window. Without it, a burst would overflow the leader's queues and wait for retransmission. */
const maxSentBytes = 6 * 1024 * 1024
const firstRetryMs = 1000
/** Approximate memory of a pending proposal apart from its payload. */
const overheadBytes = 256

/** Stands in for the result of a command that was applied earlier. */
export const lostResult: unique symbol = Symbol('lost result')

/**
 * A barrier is an entry without proposals. It only advances the index and the time. A `held` batch has commands that
 * may be sent only once the time is confirmed, and then becomes a batch of `commands`.
 */
type BatchKind = 'commands' | 'held' | 'config' | 'barrier'

interface Waiter extends EncodedProposal {
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
  readonly submittedAt: number
  isSettled: boolean
}

interface PendingBatch {
  kind: BatchKind
  readonly createdAt: number
  waiters: Waiter[]
  bytes: number
  /** Assigned once the engine has accepted the batch. From then on its contents are fixed. */
  id: EnvelopeId | undefined
  retryAt: number
  retryMs: number
}

export class Proposals {
  readonly #settings: ReplicaSettings
  readonly #session: number
  readonly #onDue: () => void
  readonly #confirmTime: () => Promise<void>
  /** Batches that may be in the log, by ascending sequence number. */
  readonly #sent = new Map<number, PendingBatch>()
  /** Batches to send or retransmit. */
  readonly #due = new Set<PendingBatch>()
  /** The batch of each kind that still accepts proposals. */
  #open: Partial<Record<BatchKind, PendingBatch>> = {}
  #nextSequence = 1
  #bytes = 0
  #sentBytes = 0

  constructor(settings: ReplicaSettings, onDue: () => void, confirmTime: () => Promise<void>) {
    this.#settings = settings
    this.#session = settings.runtime.random()
    this.#onDue = onDue
    this.#confirmTime = confirmTime
  }

  get session(): number {
    return this.#session
  }

  get pendingBytes(): number {
    return this.#bytes
  }

  /** @throws {OverloadedError} If the pending proposals would exceed their limit. */
  add(kind: BatchKind, { payload, key }: EncodedProposal, signal?: AbortSignal): Promise<unknown> {
    const { maxPendingBytes } = this.#settings
    const bytes = payload.length + overheadBytes
    if (signal?.aborted) {
      if (kind !== 'barrier') this.#report('not_committed', this.#settings.runtime.now())
      throw new NotCommittedError('it was aborted', { cause: signal.reason })
    }
    // Exempt membership changes and barriers, so that overload does not block operators or TTL expiry.
    const isExempt = kind === 'config' || kind === 'barrier'
    if (!isExempt && this.#bytes > 0 && this.#bytes + bytes > maxPendingBytes) {
      this.#report('not_committed', this.#settings.runtime.now())
      throw new OverloadedError(maxPendingBytes)
    }
    const open = this.#open[kind]
    const batch = open && kind !== 'config' && open.bytes + bytes <= maxEntryBytes ? open : this.#start(kind)
    batch.bytes += bytes
    this.#bytes += bytes
    let waiter: Waiter
    const result = new Promise((resolve, reject) => {
      waiter = { payload, key, resolve, reject, submittedAt: this.#settings.runtime.now(), isSettled: false }
      batch.waiters.push(waiter)
    })
    if (batch !== open && kind === 'held') this.#release(batch)
    if (batch !== open) this.#onDue()
    if (signal === undefined) return result
    const abort = (): void => this.#giveUp(batch, [waiter], 'it was aborted', signal.reason)
    if (signal.aborted) abort()
    signal.addEventListener('abort', abort)
    return result.finally(() => signal.removeEventListener('abort', abort))
  }

  /** Passes due entries to `send` in order, until it declines one. */
  send(send: (entry: Uint8Array) => boolean, baseIndex: number): void {
    const { id: member, minVersion, version: maxVersion, runtime } = this.#settings
    this.#open = {}
    for (const batch of this.#due) {
      if (batch.kind === 'held') continue
      const previousId = batch.id
      if (previousId === undefined && batch.kind === 'commands' && this.#sentBytes >= maxSentBytes) continue
      if (previousId === undefined) batch.waiters = batch.waiters.filter(({ isSettled }) => !isSettled)
      if (batch.waiters.length === 0) {
        this.#remove(batch)
        continue
      }
      // Register the batch first, because `send` may throw after it has transmitted the entry.
      batch.id ??= { session: this.#session, sequence: this.#nextSequence++, baseIndex }
      this.#sent.set(batch.id.sequence, batch)
      if (previousId === undefined) this.#sentBytes += batch.bytes
      const [ackedBelow = 0] = this.#sent.keys()
      const proposals = batch.kind === 'barrier' ? [] : batch.waiters
      const isConfig = batch.kind === 'config'
      // Spread last, because V8 is very slow to add properties to an object that begins with a spread.
      const entry = encodeEnvelope({
        member,
        minVersion,
        maxVersion,
        ackedBelow,
        isConfig,
        proposals,
        ...batch.id,
      })
      if (!send(entry)) {
        if (previousId === undefined) this.#markUnsent(batch)
        return
      }
      this.#due.delete(batch)
      batch.retryAt = runtime.now() + batch.retryMs
      batch.retryMs *= 2
    }
  }

  /** Delivers the results of an applied entry, if this replica proposed it. */
  settle(id: EnvelopeId, results: readonly unknown[]): void {
    const batch = this.#find(id)
    if (batch === undefined) return
    this.#remove(batch)
    if (this.#due.size > 0) this.#onDue()
    batch.waiters.forEach((waiter, position) => {
      if (waiter.isSettled) return
      waiter.isSettled = true
      if (results[position] === lostResult) waiter.reject(new ResultLostError())
      else waiter.resolve(results[position])
      if (batch.kind !== 'barrier') this.#report('applied', waiter.submittedAt)
    })
  }

  /**
   * Proposes an expired entry again under a new ID. This is safe because an earlier copy, had it been
   * applied, would have settled the batch.
   */
  renew(id: EnvelopeId): void {
    const batch = this.#find(id)
    if (batch === undefined) return
    this.#markUnsent(batch)
    this.#due.add(batch)
    this.#onDue()
  }

  /** Settles the batches that a restored snapshot covers, since their entries will not be applied here. */
  reconcile(sessions: SessionTable): void {
    for (const batch of this.#sent.values()) {
      const id = batch.id as EnvelopeId
      const status = classifyEntry(sessions, id)
      if (status === 'duplicate')
        this.settle(id, batch.kind === 'barrier' ? [] : batch.waiters.map(() => lostResult))
      if (status === 'expired') this.#drop(batch, 'its session was evicted while this replica was behind')
    }
  }

  /** Rejects batches that have timed out, and schedules retransmissions. */
  tick(): void {
    const { runtime, timeoutMs } = this.#settings
    const now = runtime.now()
    // A batch has one deadline, so it must not collect proposals for longer than a tick.
    this.#open = {}
    for (const batch of this.#all()) {
      if (now >= batch.createdAt + timeoutMs) this.#drop(batch, `it timed out after ${timeoutMs} ms`)
      else if (now >= batch.retryAt) this.#due.add(batch)
    }
    if (this.#due.size > 0) this.#onDue()
  }

  /** Schedules everything for retransmission, because a new leader may not have received it. */
  resend(): void {
    const batches = this.#all()
    this.#due.clear()
    for (const batch of batches) {
      batch.retryMs = firstRetryMs
      this.#due.add(batch)
    }
    if (this.#due.size > 0) this.#onDue()
  }

  rejectAll(cause: unknown): void {
    for (const batch of this.#all()) this.#drop(batch, messageOf(cause), cause)
  }

  #all(): Set<PendingBatch> {
    return new Set([...this.#sent.values(), ...this.#due])
  }

  #find({ session, sequence }: EnvelopeId): PendingBatch | undefined {
    return session === this.#session ? this.#sent.get(sequence) : undefined
  }

  #start(kind: BatchKind): PendingBatch {
    const createdAt = this.#settings.runtime.now()
    const batch = { kind, createdAt, waiters: [], bytes: 0, id: undefined, retryAt: 0, retryMs: firstRetryMs }
    this.#open[kind] = batch
    this.#due.add(batch)
    return batch
  }

  #release(batch: PendingBatch): void {
    void this.#confirmTime().then(
      () => {
        batch.kind = 'commands'
        if (this.#due.has(batch)) this.#onDue()
      },
      (error) => {
        if (this.#due.has(batch)) this.#drop(batch, messageOf(error), error)
      },
    )
  }

  #markUnsent(batch: PendingBatch): void {
    if (batch.id && this.#sent.delete(batch.id.sequence)) this.#sentBytes -= batch.bytes
    batch.id = undefined
  }

  #remove(batch: PendingBatch): void {
    if (batch.id && this.#sent.delete(batch.id.sequence)) this.#sentBytes -= batch.bytes
    this.#due.delete(batch)
    this.#bytes -= batch.bytes
  }

  #drop(batch: PendingBatch, detail: string, cause?: unknown): void {
    this.#remove(batch)
    this.#giveUp(batch, batch.waiters, detail, cause)
  }

  #giveUp(batch: PendingBatch, waiters: readonly Waiter[], detail: string, cause: unknown): void {
    const wasSent = batch.id !== undefined
    const error = wasSent
      ? new OutcomeUnknownError(detail, { cause })
      : new NotCommittedError(batch.kind === 'held' ? detail : `no leader accepted it, and ${detail}`, {
          cause,
        })
    for (const waiter of waiters) {
      if (waiter.isSettled) continue
      waiter.isSettled = true
      waiter.reject(error)
      if (batch.kind !== 'barrier') this.#report(wasSent ? 'unknown' : 'not_committed', waiter.submittedAt)
    }
  }

  #report(outcome: ProposalOutcome, startedAt: number): void {
    const { observer, name, runtime } = this.#settings
    if (observer.onOperation)
      notify(() =>
        observer.onOperation?.({
          log: name,
          kind: 'proposal',
          outcome,
          durationMs: runtime.now() - startedAt,
        }),
      )
  }
}
