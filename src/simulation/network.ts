/** The network of a simulated cluster: whatever is sent waits here until it is delivered, lost, late or doubled. */
import { setImmediate } from 'node:timers/promises'
import type { Transport, TransportReceiver } from '../transport/index.ts'

/** What goes wrong between members, as long as it is among the network's faults. */
export interface LinkFault {
  /** `undefined`: from, or to, every member. */
  readonly from: number | undefined
  readonly to: number | undefined
  /** Of `doubled`, the copy is late. */
  readonly kind: 'lost' | 'doubled' | 'late'
  /** One message in so many is hit. */
  readonly every: number
  /** How late, in turns. */
  readonly turns: number
  /** The turn in which it ends. */
  readonly until: number
}

interface Letter {
  readonly from: number
  readonly to: number
  readonly message: Uint8Array
  readonly dueAt: number
}

export class Network {
  readonly #receivers = new Map<number, TransportReceiver>()
  readonly #sent = new Map<LinkFault, number>()
  faults: LinkFault[] = []
  /** How often {@link deliver} was called. */
  now = 0
  #letters: Letter[] = []

  /** The transport of one member's life. */
  connect(): Transport {
    let own = 0
    let receiver: TransportReceiver | undefined
    return {
      start: async ({ id }, started) => {
        own = id
        receiver = started
        this.#receivers.set(id, started)
      },
      setMembers: () => undefined,
      send: (to, message) => this.#send(own, to, message),
      sendSnapshot: async (to, message, bytes, read) => {
        const incoming = await this.#receiver(own, to).snapshot(own, message, bytes)
        for await (const part of read(incoming.have)) {
          await setImmediate()
          this.#receiver(own, to)
          await incoming.write(part)
        }
        await incoming.done()
      },
      close: async () => {
        // After a crash, another life may have begun.
        if (this.#receivers.get(own) === receiver) this.disconnect(own)
      },
    }
  }

  /** A crashed member is heard no more. What it has sent is still on its way. */
  disconnect(id: number): void {
    this.#receivers.delete(id)
  }

  /** Nobody hears member `id`, and it hears nobody, until {@link faults} change. */
  cutOff(id: number): void {
    const always = { kind: 'lost', every: 1, turns: 0, until: Number.POSITIVE_INFINITY } as const
    this.faults.push({ ...always, from: id, to: undefined }, { ...always, from: undefined, to: id })
  }

  /** Delivers what is due. Returns how much that was. */
  deliver(): number {
    this.now += 1
    this.faults = this.faults.filter(({ until }) => until > this.now)
    const due = this.#letters.filter(({ dueAt }) => dueAt <= this.now)
    this.#letters = this.#letters.filter(({ dueAt }) => dueAt > this.now)
    for (const { from, to, message } of due) this.#receivers.get(to)?.message(from, message)
    return due.length
  }

  #send(from: number, to: number, message: Uint8Array): void {
    let dueAt = this.now
    for (const fault of this.#faultsBetween(from, to)) {
      const sent = (this.#sent.get(fault) ?? 0) + 1
      this.#sent.set(fault, sent)
      if (sent % fault.every !== 0) continue
      if (fault.kind === 'lost') return
      if (fault.kind === 'doubled') this.#letters.push({ from, to, message, dueAt: dueAt + fault.turns })
      else dueAt += fault.turns
    }
    this.#letters.push({ from, to, message, dueAt })
  }

  #receiver(from: number, to: number): TransportReceiver {
    const receiver = this.#receivers.get(to)
    const isCut = this.#faultsBetween(from, to).some(({ kind, every }) => kind === 'lost' && every === 1)
    if (receiver === undefined || isCut) throw new Error(`Member ${to} cannot be reached`)
    return receiver
  }

  #faultsBetween(from: number, to: number): LinkFault[] {
    return this.faults.filter((fault) => (fault.from ?? from) === from && (fault.to ?? to) === to)
  }
}
