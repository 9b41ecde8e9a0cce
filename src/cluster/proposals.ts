/** Tracks this member's pending proposals and resends them until they are applied or time out. */
import { NotCommittedError, OutcomeUnknownError } from './errors.ts'
import {
  encodeProposal,
  formatProposalId,
  type ProposalId,
  parseProposalId,
  type Session,
} from './proposal.ts'

/** Submits proposals to the engine. Returns `false` if the engine dropped them. */
export type Send = (data: readonly Uint8Array[]) => boolean

/** Target batch size. Larger batches do not improve throughput, and they delay subsequent messages. */
const batchBytes = 1024 * 1024

interface PendingProposal {
  readonly id: ProposalId
  readonly data: Uint8Array
  readonly send: Send
  readonly promise: Promise<unknown>
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
  /** Tick at which the proposal times out. */
  readonly deadline: number
  retryAt: number
  backoffTicks: number
  wasSent: boolean
}

export interface ProposalsOptions {
  readonly startSession: () => Session
  readonly timeoutTicks: number
  /** Delay before the first resend. It doubles with each attempt. */
  readonly retryTicks: number
}

export class Proposals {
  readonly #options: ProposalsOptions
  readonly #pending = new Map<string, PendingProposal>()
  /** Proposals to submit in the next {@link send}. */
  readonly #queued = new Set<PendingProposal>()
  #session: Session | undefined
  #sequence = 0
  #now = 0

  constructor(options: ProposalsOptions) {
    this.#options = options
  }

  /** Number of pending proposals. */
  get count(): number {
    return this.#pending.size
  }

  /**
   * Queues a proposal for the next {@link send} and resolves with its result.
   *
   * @param send Consecutive proposals with the same function are batched.
   * @param retryId Id of an earlier attempt, if this is a retry.
   */
  add(command: Uint8Array, send: Send, retryId?: string): Promise<unknown> {
    const id = retryId === undefined ? this.#nextId() : parseProposalId(retryId)
    const key = formatProposalId(id)
    const existing = this.#pending.get(key)
    if (existing !== undefined) return existing.promise
    const ackedBelow = retryId === undefined ? this.#ackedBelow(id) : 0
    const { timeoutTicks, retryTicks } = this.#options
    const settlers = {} as Pick<PendingProposal, 'resolve' | 'reject'>
    const promise = new Promise<unknown>((resolve, reject) => {
      Object.assign(settlers, { resolve, reject })
    })
    const pending: PendingProposal = {
      id,
      data: encodeProposal({ ...id, ackedBelow, command }),
      send,
      promise,
      ...settlers,
      deadline: this.#now + timeoutTicks,
      retryAt: 0,
      backoffTicks: retryTicks,
      wasSent: retryId !== undefined,
    }
    this.#pending.set(key, pending)
    this.#queued.add(pending)
    return promise
  }

  /** Settles a pending proposal. Does nothing if the proposal is not pending on this member. */
  settle(id: ProposalId, settle: (pending: Pick<PendingProposal, 'resolve' | 'reject'>) => void): void {
    if (this.#pending.size === 0) return
    const key = formatProposalId(id)
    const pending = this.#pending.get(key)
    if (pending === undefined) return
    this.#remove(pending)
    settle(pending)
  }

  tick(): void {
    this.#now += 1
    for (const pending of this.#pending.values()) {
      if (pending.deadline <= this.#now) this.#reject(pending, 'timed out')
      else if (pending.retryAt <= this.#now) this.#queued.add(pending)
    }
  }

  /** Queues all pending proposals again, because a new leader may not have received them. */
  resendAll(): void {
    for (const pending of this.#pending.values()) this.#queued.add(pending)
  }

  /** Rejects all pending proposals. */
  rejectAll(cause: Error): void {
    for (const pending of this.#pending.values()) this.#reject(pending, cause.message, cause)
  }

  /** Submits the queued proposals in batches. */
  send(): void {
    let batch: PendingProposal[] = []
    let bytes = 0
    for (const pending of this.#queued) {
      if (batch[0] !== undefined && (batch[0].send !== pending.send || bytes >= batchBytes)) {
        this.#sendBatch(batch)
        batch = []
        bytes = 0
      }
      batch.push(pending)
      bytes += pending.data.length
    }
    this.#queued.clear()
    this.#sendBatch(batch)
  }

  #sendBatch(batch: readonly PendingProposal[]): void {
    if (batch[0]?.send(batch.map(({ data }) => data)) !== true) return
    for (const pending of batch) {
      pending.wasSent = true
      pending.retryAt = this.#now + pending.backoffTicks
      pending.backoffTicks *= 2
    }
  }

  #remove(pending: PendingProposal): void {
    this.#pending.delete(formatProposalId(pending.id))
    this.#queued.delete(pending)
  }

  #reject(pending: PendingProposal, detail: string, cause?: unknown): void {
    const { id, wasSent, reject } = pending
    this.#remove(pending)
    if (!wasSent) {
      reject(new NotCommittedError(`no leader accepted it (${detail})`, { cause }))
      return
    }
    // Switch to a new session. Advancing this session's low-water mark would discard the record that replicas
    // need to deduplicate a retry.
    if (id.nonce === this.#session?.nonce) this.#session = undefined
    reject(new OutcomeUnknownError(formatProposalId(id), detail, { cause }))
  }

  #nextId(): ProposalId {
    this.#session ??= this.#options.startSession()
    this.#sequence += 1
    return { ...this.#session, sequence: this.#sequence }
  }

  /** Returns the session's lowest pending sequence number. Relies on the map's insertion order. */
  #ackedBelow({ nonce, sequence }: ProposalId): number {
    for (const { id } of this.#pending.values()) if (id.nonce === nonce) return id.sequence
    return sequence
  }
}
