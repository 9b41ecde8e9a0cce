/**
 * A run in which a member replaces damaged data with a peer's snapshot. It only exchanges reports, so to
 * consensus the member is down, and the repair needs no quorum.
 *
 * The vote and every entry after the snapshot are kept, so the member forgets no promise and keeps its id:
 *
 *     log         [ . . x . . . . . . ]     x is the last damaged entry, if there is one
 *     snapshot    ==========]               from any peer that has applied x
 *     result      ==========[ . . . . ]     the next run restores the machine and applies the rest
 *
 * Nothing is given up until the snapshot is durable and has been read back. After a crash at any step, the
 * member either starts or finds the damage again.
 */
import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { CorruptionError } from 'holdfast'
import { notify } from 'holdfast/internal'
import type { IncomingSnapshot, TransportReceiver } from 'holdfast/internal/simulation'
import type { SnapshotInfo } from 'holdfast/raft'
import type { StateMachine } from 'holdfast/state-machine'
import { encodeFields, FieldReader, type MemberStats } from '../base/index.ts'
import { MemberDamagedError } from '../context/errors.ts'
import type { MemberLocation, PeerContext } from '../context/member-context.ts'
import { resolveMemberLimits } from '../context/member-tuning.ts'
import { Peers } from '../peers/peers.ts'
import {
  decodeSnapshotOffer,
  discardControlRecord,
  type ReplicaLog,
  SnapshotReceiver,
} from '../replica/index.ts'
import { describeIdleMember, type MemberFailure, type MemberStatus, toMemberStats } from './member-status.ts'
import type { MemberDeps } from './running-member.ts'
import { watchTransfer } from './watch-transfer.ts'

const requestIntervalTicks = 2
/** Election timeouts for which the first source may stay silent. It must read its entire state before it sends. */
const firstPatienceTimeouts = 3
const maxPatienceTimeouts = 60
const entriesPerScan = 256
const scanBytes = 1024 * 1024

export interface RepairDeps extends MemberDeps, MemberLocation, Pick<PeerContext, 'identity'> {
  readonly machine: Pick<StateMachine<never, unknown>, 'disk'>
  /** The result of `findDamage`. */
  readonly damage: Error
  /** Called when the store is ready for a normal run. This run then closes itself. */
  readonly onRepaired: (peer: number, index: number) => void
}

export class RepairRun implements TransportReceiver {
  readonly damage: Error
  /** The lowest index that the snapshot may have. */
  readonly minIndex: number
  /** Resolves once the store and the transport are closed. Never rejects. */
  readonly released: Promise<void>
  readonly #deps: RepairDeps
  readonly #context: PeerContext
  readonly #peers: Peers
  readonly #receiver: SnapshotReceiver
  readonly #startedAt: number
  readonly #isStateSuspect: boolean
  #source = 0
  #patienceTicks: number
  /** The tick at which the source was chosen, and the last at which data arrived. */
  #chosenAt = 0
  #receivedAt = Number.NEGATIVE_INFINITY
  #writes = 0
  #transferFailure: MemberFailure | undefined
  /** Set once a snapshot has arrived. Never rejects. */
  #replacing: Promise<void> | undefined
  #outcome: 'repaired' | 'failed' | 'closed' | undefined
  #closing: Promise<void> | undefined
  readonly #released = Promise.withResolvers<void>()

  /** @throws {MemberDamagedError} If no repair is possible. */
  static async prepare(deps: RepairDeps): Promise<RepairRun> {
    const { id, store, machine, damage } = deps
    const run = new RepairRun(deps, await findLastDamagedEntry(store.replicaLog))
    if (!run.#peers.records.hasPeers) throw new MemberDamagedError(id, 'it has no peer', damage)
    if (run.#isStateSuspect && machine.disk && machine.disk.discard === undefined)
      throw new MemberDamagedError(id, 'its state machine does not implement `disk.discard`', damage)
    return run
  }

  private constructor(deps: RepairDeps, damagedIndex: number | undefined) {
    const { id, identity, store, transport, runtime, membership, address, configuredMembers, damage } = deps
    this.damage = damage
    this.minIndex = damagedIndex ?? store.replicaLog.purgeBoundary.index
    // Suspect the machine's state only if no damaged entry explains the corruption. If both the log and the
    // state are corrupt, this run repairs the log, and the next run finds the damage in the state.
    this.#isStateSuspect = damage instanceof CorruptionError && damagedIndex === undefined
    this.#deps = deps
    this.#context = {
      ...resolveMemberLimits(deps),
      id,
      identity,
      store,
      transport,
      runtime,
      membership,
      address,
      configuredMembers,
      ticks: 0,
      health: () => ({ applied: 0, appliedTerm: 0, isAvailable: false, isRepairing: true, checksums: [] }),
      acknowledged: () => new Map(),
      emit: (event) => {
        if (this.#outcome === undefined) queueMicrotask(() => notify(() => deps.onEvent?.(event)))
      },
      fail: (error) => this.#fail(error),
    }
    this.#peers = new Peers(this.#context)
    this.#receiver = new SnapshotReceiver(store.snapshots)
    this.#patienceTicks = firstPatienceTimeouts * this.#context.electionTicks
    this.#startedAt = runtime.now()
    this.released = this.#released.promise
  }

  /** Begins work once the transport has started. */
  start(): void {
    const { store, observer, transport } = this.#deps
    const stats = (): MemberStats => toMemberStats(this.status, transport)
    notify(() => observer?.onOpen?.({ log: store.logStore.name, store: 'member', stats }))
    this.#peers.addresses.update()
    this.#guard(() => this.#peers.broadcastReport())
  }

  get status(): MemberStatus {
    const isActive = this.#outcome === undefined || this.#outcome === 'repaired'
    const idle = describeIdleMember(this.#context, this.#peers, this.#context.identity.run.startTerm)
    return isActive
      ? { ...idle, state: 'repairing', failure: this.#transferFailure }
      : { ...idle, state: 'stopped' }
  }

  tick(): void {
    this.#context.ticks += 1
    this.#guard(() => {
      this.#peers.tick()
      if (this.#context.ticks % requestIntervalTicks === 0) this.#request()
    })
  }

  message(from: number, bytes: Uint8Array): void {
    this.#guard(() => this.#peers.receive(from, bytes))
  }

  greeted(id: number, address: string): void {
    this.#guard(() => this.#peers.addresses.greeted(id, address))
  }

  connected(id: number): void {
    this.#guard(() => this.#peers.sendReport(id, true))
  }

  disconnected(id: number): void {
    this.#guard(() => this.#peers.disconnected(id))
  }

  async snapshot(from: number, bytes: Uint8Array): Promise<IncomingSnapshot> {
    const isWaiting = this.#outcome === undefined && this.#replacing === undefined
    const message = isWaiting ? this.#peers.receive(from, bytes) : undefined
    if (message?.kind !== 'repair') throw new Error(`member ${this.#deps.id} has not asked for this snapshot`)
    const fields = new FieldReader(message.body)
    const info = decodeSnapshotOffer(fields.bytes(), this.#deps.store.logStore.name)
    const origin = fields.bytes()
    if (info.index < this.minIndex) throw new Error(`the snapshot must reach index ${this.minIndex}`)
    const incoming = await watchTransfer(
      () => this.#receiver.receive(info),
      (failure) => {
        this.#transferFailure = failure
      },
    )
    return {
      offset: incoming.offset,
      write: (chunk) => this.#track(incoming.write(chunk)),
      finish: async () => {
        await this.#track(incoming.finish())
        if (this.#outcome !== undefined) return
        this.#replacing ??= this.#replace(from, info, origin).catch((error) => this.#fail(error))
      },
    }
  }

  /** Abandons the repair, and closes the transport and the store. Idempotent. */
  close(): Promise<void> {
    this.#end('closed')
    this.#closing ??= this.#close().finally(this.#released.resolve)
    return this.#closing
  }

  /** Stops without flushing, as if killed by SIGKILL. For tests. */
  abort(): void {
    this.#end('closed')
    this.#deps.store.abort()
  }

  /** Asks one peer at a time, because each would read its entire state. */
  #request(): void {
    const { ticks, electionTicks } = this.#context
    if (this.#replacing || this.#writes > 0 || ticks - this.#receivedAt < electionTicks) return
    const sources = this.#peers.available.filter(
      (peer) => (this.#peers.lastReport(peer)?.applied ?? 0) >= this.minIndex,
    )
    const isOverdue = ticks - this.#chosenAt >= this.#patienceTicks
    if (isOverdue || !sources.includes(this.#source)) {
      if (sources.includes(this.#source))
        this.#patienceTicks = Math.min(2 * this.#patienceTicks, maxPatienceTimeouts * electionTicks)
      this.#source = sources[(sources.indexOf(this.#source) + 1) % sources.length] ?? 0
      this.#chosenAt = ticks
    }
    this.#peers.send(this.#source, 'repair', encodeFields([this.minIndex]))
  }

  /** Makes no request during a transfer, because another source would replace it. */
  async #track(work: Promise<void>): Promise<void> {
    this.#writes += 1
    try {
      await work
    } finally {
      this.#writes -= 1
      this.#receivedAt = this.#context.ticks
    }
  }

  async #replace(peer: number, received: SnapshotInfo, origin: Uint8Array): Promise<void> {
    const { store, machine, runtime, observer, onRepaired } = this.#deps
    const { snapshots, logStore } = store
    const { index, sha256 } = received
    const snapshot = snapshots.list().find((info) => info.index === index && info.sha256 === sha256)
    if (snapshot === undefined)
      throw new CorruptionError(
        { log: logStore.name },
        `the snapshot received at index ${index} cannot be read`,
      )
    await snapshots.verify(snapshot.id)
    store.install(snapshot, origin)
    discardControlRecord(store.replicaLog)
    await logStore.flush()
    if (this.#isStateSuspect) {
      // The other snapshots may have been taken from that state.
      for (const { id } of snapshots.list()) if (id !== snapshot.id) await snapshots.remove(id)
      await machine.disk?.discard?.()
    }
    if (this.#outcome !== undefined) return
    const durationMs = runtime.now() - this.#startedAt
    notify(() => observer?.onOperation?.({ log: logStore.name, kind: 'repair', durationMs }))
    this.#end('repaired')
    onRepaired(peer, index)
    // The store reports its own failure to close.
    this.close().catch(() => undefined)
  }

  async #close(): Promise<void> {
    const { transport, store } = this.#deps
    this.#receiver.abort()
    await Promise.allSettled([transport.close(), this.#replacing])
    store.close()
  }

  #fail(error: unknown): void {
    if (this.#outcome !== undefined) return
    this.#end('failed')
    this.#deps.onStopped(error)
    // The store reports its own failure to close.
    this.close().catch(() => undefined)
  }

  #end(outcome: 'repaired' | 'failed' | 'closed'): void {
    const { observer, store } = this.#deps
    if (this.#outcome !== undefined) return
    this.#outcome = outcome
    notify(() =>
      observer?.onClose?.({ log: store.logStore.name, store: 'member', hasFailed: outcome !== 'closed' }),
    )
  }

  #guard(work: () => void): void {
    if (this.#outcome !== undefined) return
    try {
      work()
    } catch (error) {
      this.#fail(error)
    }
  }
}

/** Reads the log backward, and returns the index of the last entry that is corrupt. */
async function findLastDamagedEntry(log: ReplicaLog): Promise<number | undefined> {
  const isIntact = (from: number, to: number): boolean => {
    try {
      for (let index = from; index < to;) {
        const { length } = log.entries(index, to, scanBytes)
        assert(length > 0, 'the log holds every entry from its start on')
        index += length
      }
      return true
    } catch (error) {
      if (error instanceof CorruptionError) return false
      throw error
    }
  }
  const first = log.purgeBoundary.index + 1
  for (let to = log.lastIndex + 1; to > first; to -= entriesPerScan) {
    const from = Math.max(first, to - entriesPerScan)
    if (!isIntact(from, to))
      for (let index = to - 1; index >= from; index--) if (!isIntact(index, index + 1)) return index
    await setImmediate()
  }
  return undefined
}
