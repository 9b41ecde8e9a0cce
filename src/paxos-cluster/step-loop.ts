/**
 * Drives the engine in steps. A step handles all queued input, flushes once, and then sends its messages.
 * Input that arrives during the flush forms the next step (group commit).
 */
import { setImmediate } from 'node:timers/promises'
import type { MemberStats } from '../base/index.ts'
import type { IncomingSnapshot } from '../replica/index.ts'
import type { Transport, TransportReceiver } from '../transport/index.ts'
import { Configuration, type ConfigurationDeps } from './configuration.ts'
import type { PaxosMemberEvent } from './member.ts'
import { decodePacket, encodePacket, MalformedMessageError, type Packet, type PacketInit } from './packet.ts'
import type { Roster } from './roster.ts'
import { SnapshotExchange } from './snapshot-exchange.ts'
import { isStopSignDecided, passStopSign, skipToSnapshot, storedPromise, verifyPeerStore } from './store.ts'

const maxInboxBytes = 64 * 1024 * 1024
const epochsPerStart = 2 ** 28
const stallTicks = 50
/** Interval for refreshing the covered index, which lists the snapshot directory. */
const coverTicks = 10

export interface StepLoopDeps extends Pick<ConfigurationDeps, 'id' | 'storage' | 'replica' | 'startEngine'> {
  readonly transport: Transport
  readonly storageId: number
  /** The number of times that the store has been opened. */
  readonly starts: number
  readonly roster: () => Roster
  readonly onStep: () => void
  readonly onEvent: (event: PaxosMemberEvent) => void
  readonly onFailed: (error: unknown) => void
}

export class StepLoop implements TransportReceiver {
  readonly #deps: StepLoopDeps
  readonly #snapshots: SnapshotExchange
  readonly #inbox: { readonly from: number; readonly bytes: Uint8Array }[] = []
  readonly #held: { readonly to: number; readonly kind: Packet['kind']; readonly bytes: Uint8Array }[] = []
  /** The last status packet that was sent to each peer. */
  readonly #keepalives = new Map<number, Uint8Array>()
  /** The tick at which each peer's last message was rejected. */
  readonly #rejectedAt = new Map<number, number>()
  #inboxBytes = 0
  #configuration: Configuration | undefined
  #configurationId: number
  #hasEntered = false
  #epoch: number
  #ticks = 0
  #handledTicks = 0
  #coverAtTick = 0
  #hasInput = false
  #isStopped = false
  #running: Promise<void> | undefined

  constructor(deps: StepLoopDeps) {
    this.#deps = deps
    this.#epoch = deps.starts * epochsPerStart
    this.#configurationId = storedPromise(deps.storage).configId
    this.#snapshots = new SnapshotExchange({
      ...deps,
      request: (to) => this.#hold(to, { kind: 'snapshotRequest' }),
    })
  }

  /** Absent before joining, after removal, between configurations, and after stopping. */
  get configuration(): Configuration | undefined {
    return this.#configuration
  }

  get configurationId(): number {
    return this.#configurationId
  }

  get stats(): Pick<
    MemberStats,
    'followerLags' | 'unreachablePeers' | 'rejectedPeers' | 'isStalled' | 'snapshotSendFailures'
  > {
    return {
      followerLags: this.#configuration?.followerLags ?? new Map(),
      unreachablePeers: this.#configuration?.unreachablePeers ?? 0,
      rejectedPeers: this.#rejectedAt.size,
      isStalled: this.#ticks - this.#handledTicks > stallTicks,
      snapshotSendFailures: this.#snapshots.sendFailures,
    }
  }

  message(from: number, bytes: Uint8Array): void {
    if (this.#inboxBytes > maxInboxBytes) return
    this.#inboxBytes += bytes.length
    this.#inbox.push({ from, bytes })
    this.wake()
  }

  async snapshot(from: number, message: Uint8Array): Promise<IncomingSnapshot> {
    return this.#snapshots.receive(from, message)
  }

  tick(): void {
    this.#keepSessionsAlive()
    this.#ticks += 1
    for (const [id, tick] of this.#rejectedAt)
      if (this.#ticks - tick > stallTicks) this.#rejectedAt.delete(id)
    this.wake()
  }

  wake(): void {
    this.#hasInput = true
    this.#running ??= this.#run()
  }

  /** Resolves when the step in progress has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#configuration = undefined
    await this.#running
  }

  async #run(): Promise<void> {
    await setImmediate()
    try {
      while (this.#hasInput && !this.#isStopped) {
        this.#hasInput = false
        await (this.#hasEntered ? this.#step() : this.#enter())
        this.#deps.onStep()
      }
    } catch (error) {
      // Even a write without effect ends the run, because the engine's cache is then ahead of the store.
      this.#deps.onFailed(error)
    }
    this.#running = undefined
  }

  async #step(): Promise<void> {
    const { storage } = this.#deps
    await storage.batch(() => this.#handleInput())
    if (this.#isStopped) return
    this.#release()
    if (isStopSignDecided(storage) || this.#snapshotToInstall) this.#leave()
    else if (this.#ticks >= this.#coverAtTick) await this.#refreshCoveredIndex()
  }

  #handleInput(): void {
    const { id, roster } = this.#deps
    const isMember = this.#configurationId > 0 && roster().members.has(id)
    if (isMember) this.#configuration ??= this.#startConfiguration()
    this.#inboxBytes = 0
    for (const { from, bytes } of this.#inbox.splice(0)) {
      const packet = decodePacket(bytes)
      if (packet) this.#receive(from, packet)
      else this.#reject(from, new MalformedMessageError(from, 'its header is invalid'))
    }
    // Merge the ticks of a slow flush, because no heartbeat could be answered between them.
    if (this.#handledTicks < this.#ticks) {
      this.#handledTicks = this.#ticks
      this.#configuration?.tick()
      this.#snapshots.tick()
      // Keep sending after removal, because no other member may know that the stop sign was decided.
      if (!isMember) for (const peer of roster().members.keys()) this.#hold(peer, { kind: 'status' })
    }
    this.#configuration?.finishStep()
  }

  #receive(from: number, packet: Packet): void {
    const { members, removed } = this.#deps.roster()
    const isKnown = members.has(from) || removed.includes(from)
    if (isKnown && !verifyPeerStore(this.#deps.storage, from, packet.storageId)) {
      const detail = 'its store has changed, so it has lost its promises and must be replaced'
      this.#reject(from, new MalformedMessageError(from, detail))
      return
    }
    // An unknown peer may have joined in a configuration that this member missed.
    this.#snapshots.observe(from, packet.configurationId)
    if (!isKnown) return
    if (packet.kind === 'snapshotRequest') void this.#snapshots.send(from, !members.has(from))
    else if (members.has(from)) this.#configuration?.receive(from, packet)
    // Only a running engine has an epoch, so this peer has not learned of its removal.
    else if (packet.senderEpoch > 0) this.#hold(from, { kind: 'status' })
  }

  #reject(id: number, error: MalformedMessageError): void {
    // A misconfigured peer sends on every tick, so report only the first of a series.
    if (!this.#rejectedAt.has(id)) this.#deps.onEvent({ kind: 'message-rejected', id, error })
    this.#rejectedAt.set(id, this.#ticks)
  }

  #hold(to: number, packet: PacketInit): void {
    const { storageId } = this.#deps
    this.#held.push({
      to,
      kind: packet.kind,
      bytes: encodePacket({ storageId, configurationId: this.#configurationId, ...packet }),
    })
  }

  #release(): void {
    for (const { to, kind, bytes } of this.#held.splice(0)) {
      if (kind === 'status') this.#keepalives.set(to, bytes)
      this.#deps.transport.send(to, bytes)
    }
  }

  /**
   * If a session expired during a slow flush, resynchronizing would need another flush, and no election would
   * ever end. Repeating an earlier packet is safe, because it reveals nothing about the writes in progress.
   */
  #keepSessionsAlive(): void {
    const lateTicks = this.#ticks - this.#handledTicks
    if (this.#configuration === undefined || lateTicks === 0 || lateTicks > stallTicks) return
    for (const [to, bytes] of this.#keepalives) this.#deps.transport.send(to, bytes)
  }

  async #refreshCoveredIndex(): Promise<void> {
    const configuration = this.#configuration
    const { coveredIndex } = this.#deps.replica
    this.#coverAtTick = this.#ticks + coverTicks
    if (configuration === undefined || configuration.coveredIndex === coveredIndex) return
    // Flush the checkpoint and the decided index first, because the leader trims based on this report.
    await this.#deps.storage.log.sync()
    configuration.coveredIndex = coveredIndex
  }

  #startConfiguration(): Configuration {
    return new Configuration({
      ...this.#deps,
      roster: this.#deps.roster(),
      nextEpoch: () => ++this.#epoch,
      hold: (to, packet) => this.#hold(to, packet),
      onMalformed: (error) => this.#reject(error.from, error),
    })
  }

  get #snapshotToInstall(): SnapshotExchange['received'] {
    const { received } = this.#snapshots
    return received && received.configurationId > storedPromise(this.#deps.storage).configId
      ? received
      : undefined
  }

  /** Moves the store to the latest known configuration, and waits until the replica knows its members. */
  async #enter(): Promise<void> {
    const { storage, replica } = this.#deps
    await storage.batch(() => {
      if (isStopSignDecided(storage)) passStopSign(storage)
      const snapshot = this.#snapshotToInstall
      if (snapshot) skipToSnapshot(storage, snapshot)
    })
    this.#configurationId = storedPromise(storage).configId
    replica.committed(storage.getDecidedIdx())
    // Unlike `read`, this never waits for a barrier, which could not commit before the engine has started.
    await replica.install({ index: storage.getDecidedIdx(), term: 0 })
    await this.#snapshots.prepare()
    this.#hasEntered = true
    this.#hasInput = true
  }

  #leave(): void {
    this.#configuration = undefined
    this.#keepalives.clear()
    this.#hasEntered = false
    this.#hasInput = true
    this.#deps.replica.leaderChanged(false)
  }
}
