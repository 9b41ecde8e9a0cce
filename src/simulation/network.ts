/** Simulated network that can drop, delay and duplicate messages. */
import { setImmediate } from 'node:timers/promises'
import type { Transport, TransportReceiver } from '../transport/index.ts'

/** A fault on the links between members. Active while it is listed in {@link Network.faults}. */
export interface LinkFault {
  /** Sender and recipient. `undefined` matches any member. */
  readonly from: number | undefined
  readonly to: number | undefined
  /** Effect on a message. `duplicate` delivers the original on time and delays the copy. */
  readonly kind: 'drop' | 'duplicate' | 'delay'
  /** Frequency: the fault affects every nth message. */
  readonly every: number
  readonly delaySteps: number
  /** Step at which the fault ends. */
  readonly until: number
}

interface Packet {
  readonly from: number
  readonly to: number
  readonly message: Uint8Array
  readonly dueAt: number
}

export class Network {
  readonly #receivers = new Map<number, TransportReceiver>()
  readonly #sent = new Map<LinkFault, number>()
  faults: LinkFault[] = []
  /** Current step: the number of {@link deliver} calls so far. */
  now = 0
  #packets: Packet[] = []

  /** Creates a transport for one run of a member. */
  connect(): Transport {
    let localId = 0
    let receiver: TransportReceiver | undefined
    return {
      start: async ({ id }, started) => {
        localId = id
        receiver = started
        this.#receivers.set(id, started)
      },
      setMembers: () => undefined,
      send: (to, message) => this.#send(localId, to, message),
      sendSnapshot: async (to, message, bytes, read) => {
        const incoming = await this.#receiver(localId, to).snapshot(localId, message, bytes)
        for await (const chunk of read(incoming.offset)) {
          await setImmediate()
          this.#receiver(localId, to)
          await incoming.write(chunk)
        }
        await incoming.finish()
      },
      close: async () => {
        // The member may have crashed and restarted with a new transport, which must stay connected.
        if (this.#receivers.get(localId) === receiver) this.disconnect(localId)
      },
    }
  }

  /** Stops delivery to a member. Messages that it has already sent remain in flight. */
  disconnect(id: number): void {
    this.#receivers.delete(id)
  }

  /** Partitions a member from all others until {@link faults} is reset. */
  isolate(id: number): void {
    const always = { kind: 'drop', every: 1, delaySteps: 0, until: Number.POSITIVE_INFINITY } as const
    this.faults.push({ ...always, from: id, to: undefined }, { ...always, from: undefined, to: id })
  }

  /** Advances one step, delivers the messages that are due, and returns their count. */
  deliver(): number {
    this.now += 1
    this.faults = this.faults.filter(({ until }) => until > this.now)
    const due = this.#packets.filter(({ dueAt }) => dueAt <= this.now)
    this.#packets = this.#packets.filter(({ dueAt }) => dueAt > this.now)
    for (const { from, to, message } of due) this.#receivers.get(to)?.message(from, message)
    return due.length
  }

  #send(from: number, to: number, message: Uint8Array): void {
    let dueAt = this.now
    for (const fault of this.#faultsBetween(from, to)) {
      const sent = (this.#sent.get(fault) ?? 0) + 1
      this.#sent.set(fault, sent)
      if (sent % fault.every !== 0) continue
      if (fault.kind === 'drop') return
      if (fault.kind === 'duplicate')
        this.#packets.push({ from, to, message, dueAt: dueAt + fault.delaySteps })
      else dueAt += fault.delaySteps
    }
    this.#packets.push({ from, to, message, dueAt })
  }

  #receiver(from: number, to: number): TransportReceiver {
    const receiver = this.#receivers.get(to)
    const isPartitioned = this.#faultsBetween(from, to).some(
      ({ kind, every }) => kind === 'drop' && every === 1,
    )
    if (receiver === undefined || isPartitioned) throw new Error(`Member ${to} is unreachable`)
    return receiver
  }

  #faultsBetween(from: number, to: number): LinkFault[] {
    return this.faults.filter((fault) => (fault.from ?? from) === from && (fault.to ?? to) === to)
  }
}
