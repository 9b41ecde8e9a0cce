/**
 * Transfers a snapshot to a member that is new, or that missed the decision of a stop sign.
 *
 * It must be the snapshot at the stop sign. A later one would amount to a local trim: as leader, the
 * recipient would lack entries that a lagging peer needs.
 */
import { encodeFields, FieldReader } from '../codec/index.ts'
import type { PaxosStorage } from '../paxos/index.ts'
import type { IncomingSnapshot, Replica } from '../replica/index.ts'
import type { Transport } from '../transport/index.ts'
import { MalformedMessageError } from './packet.ts'
import { type ConfigurationStart, storedStart } from './store.ts'

/** Ticks without progress before a snapshot is requested. Until then, the decision may still arrive. */
const requestTicks = 10
/** The configuration ID and the length of the offer. */
const headerBytes = 16

export interface SnapshotExchangeDeps {
  readonly storage: PaxosStorage<Uint8Array>
  readonly replica: Replica<never, unknown>
  readonly transport: Transport
  readonly request: (source: number) => void
}

export class SnapshotExchange {
  /** A durable snapshot that the next step should install. */
  received: ConfigurationStart | undefined
  sendFailures = 0
  readonly #deps: SnapshotExchangeDeps
  readonly #recipients = new Set<number>()
  /** Peers that have announced a later configuration since the last request. */
  readonly #sources = new Set<number>()
  #configurationId = 0
  #idleTicks = 0
  #requests = 0

  constructor(deps: SnapshotExchangeDeps) {
    this.#deps = deps
  }

  /**
   * Writes the current configuration's first snapshot, unless it exists. Call it before the engine starts.
   */
  async prepare(): Promise<void> {
    const { replica, storage } = this.#deps
    const { configurationId, index } = storedStart(storage)
    this.#configurationId = configurationId
    this.#sources.clear()
    if (index > 0 && index === replica.applied.index && !replica.sendSnapshot(index))
      await replica.takeSnapshot()
  }

  observe(peer: number, configurationId: number): void {
    if (configurationId > this.#configurationId) this.#sources.add(peer)
  }

  tick(): void {
    if (this.#sources.size === 0 || ++this.#idleTicks < requestTicks) return
    // Rotate, because one peer may be unable to write a snapshot.
    const source = [...this.#sources][this.#requests++ % this.#sources.size] as number
    this.#deps.request(source)
    this.#sources.clear()
    this.#idleTicks = 0
  }

  async send(to: number, isRemoved: boolean): Promise<void> {
    if (this.#recipients.has(to)) return
    this.#recipients.add(to)
    // The peer repeats its request. The transport and the replica report their own failures.
    await this.#send(to, isRemoved).catch(() => {
      this.sendFailures += 1
    })
    this.#recipients.delete(to)
  }

  receive(from: number, message: Uint8Array): IncomingSnapshot {
    if (message.length < headerBytes) throw new MalformedMessageError(from, 'it is not a snapshot offer')
    const fields = new FieldReader(message)
    const configurationId = fields.number()
    const incoming = this.#deps.replica.receiveSnapshot(fields.bytes())
    return {
      offset: incoming.offset,
      write: (chunk) => {
        this.#idleTicks = 0
        return incoming.write(chunk)
      },
      finish: async () => {
        await incoming.finish()
        this.received = { index: incoming.index, configurationId }
      },
    }
  }

  async #send(to: number, isRemoved: boolean): Promise<void> {
    const { replica, storage, transport } = this.#deps
    const { configurationId, index } = storedStart(storage)
    // A trimmed log means that every member has joined. A removed member only needs to learn of its removal,
    // so it can receive any snapshot.
    const isNotice = isRemoved && storage.log.firstIndex > index
    const snapshot = replica.sendSnapshot(isNotice ? undefined : index)
    if (configurationId !== this.#configurationId) return
    if (snapshot)
      await transport.sendSnapshot(
        to,
        encodeFields([configurationId, snapshot.offer]),
        snapshot.info.bytes,
        snapshot.read,
      )
    else if (isNotice) await replica.takeSnapshot()
  }
}
