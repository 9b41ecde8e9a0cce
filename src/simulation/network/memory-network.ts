/** An in-process network that can partition nodes and drop, delay and duplicate their messages. */
import {
  checkIndex,
  checkOptions,
  checkPositive,
  formatValue,
  InvalidArgumentError,
} from '../../base/index.ts'
import { MemoryTransport, type Wires } from './memory-transport.ts'
import type { Transport } from './transport.ts'

/** Options of {@link MemoryNetwork}. */
export interface MemoryNetworkOptions {
  /**
   * If `true`, nothing is delivered until {@link MemoryNetwork.step} is called. Default: `false`, which takes
   * one step per event loop iteration while messages are in flight.
   */
  readonly manual?: boolean | undefined
}

/** A fault on the links between nodes, in one direction. */
export interface LinkFault {
  /** Effect on a message. `duplicate` delivers the original on time and delays the copy. */
  readonly kind: 'drop' | 'duplicate' | 'delay'
  /** Id of the sender. Default: any node. */
  readonly from?: number | undefined
  /** Id of the recipient. Default: any node. */
  readonly to?: number | undefined
  /** The fault affects every nth message. Default: 1. */
  readonly every?: number | undefined
  /** Delay of the message or its copy, in steps. Default: 1. */
  readonly delaySteps?: number | undefined
}

interface ActiveFault extends LinkFault {
  readonly every: number
  readonly delaySteps: number
  messages: number
}

/**
 * Connects nodes in one process, without sockets. Without faults, each link delivers in order.
 *
 * @example
 * const network = new MemoryNetwork()
 * const transport = network.transport()
 * await transport.start({ cluster: 'test', id, address }, receiver)
 * network.isolate(id)
 * network.heal()
 */
export class MemoryNetwork {
  readonly #isManual: boolean
  readonly #transports = new Set<MemoryTransport>()
  readonly #listeners = new Map<string, MemoryTransport>()
  /** The deliveries in flight, by the step at which they are due. */
  readonly #inFlight = new Map<number, (() => void)[]>()
  #faults: ActiveFault[] = []
  #step = 0
  #isScheduled = false
  readonly #wires: Wires = {
    attach: (transport) => this.#attach(transport),
    detach: (transport) => {
      if (this.#transports.delete(transport)) this.#listeners.delete(transport.self.address ?? '')
    },
    listenerAt: (address) => this.#listeners.get(address),
    isCut: (from, to) => this.isCut(from, to),
    carry: (from, to, arrive) => this.#carry(from, to, arrive),
    traverse: (from, to) => new Promise((resolve) => this.#enqueue(this.#latency(from, to), resolve)),
    wake: () => this.#wake(),
  }

  constructor(options: MemoryNetworkOptions = {}) {
    checkOptions(options, ['manual'])
    this.#isManual = options.manual ?? false
  }

  /** Creates a transport for one run of one node. Addresses are only compared, and never resolved. */
  transport(): Transport {
    return new MemoryTransport(this.#wires)
  }

  /**
   * Cuts a node off from all others, even across its restarts. Messages already in flight still arrive.
   *
   * @returns A function that removes this fault.
   */
  isolate(id: number): () => void {
    checkIndex('id', id)
    return this.inject({ kind: 'drop', from: id }, { kind: 'drop', to: id })
  }

  /**
   * Cuts the links between nodes of different groups. A node that is in no group keeps all its links.
   *
   * @returns A function that removes this fault.
   */
  partition(...groups: readonly (readonly number[])[]): () => void {
    if (groups.length < 2 || !groups.every(Array.isArray))
      throw new InvalidArgumentError('groups', 'Invalid partition: expected two or more arrays of member ids')
    const cuts = groups.flatMap((group) => {
      const others = groups.flat().filter((id) => !group.includes(id))
      return group.flatMap((from) => others.map((to): LinkFault => ({ kind: 'drop', from, to })))
    })
    return this.inject(...cuts)
  }

  /**
   * Adds faults to the links.
   *
   * @returns A function that removes these faults.
   * @throws {InvalidArgumentError} If a fault is malformed.
   */
  inject(...faults: readonly LinkFault[]): () => void {
    const added = faults.map(activate)
    this.#setFaults([...this.#faults, ...added])
    return () => this.#setFaults(this.#faults.filter((fault) => !added.includes(fault)))
  }

  /** Returns whether every message from node `from` to node `to` is dropped. */
  isCut(from: number, to: number): boolean {
    return this.#faults.some(
      (fault) => fault.kind === 'drop' && fault.every === 1 && affects(fault, from, to),
    )
  }

  /** Removes all faults. */
  heal(): void {
    this.#setFaults([])
  }

  /**
   * Connects the nodes that can reach each other, and delivers the messages and snapshot chunks that are
   * due. Replies are due in the next step.
   *
   * @returns The number of deliveries.
   */
  step(): number {
    this.#step += 1
    for (const transport of this.#transports) transport.reconnect()
    const due = this.#inFlight.get(this.#step) ?? []
    this.#inFlight.delete(this.#step)
    if (this.#inFlight.size > 0) this.#wake()
    for (const arrive of due) arrive()
    return due.length
  }

  #setFaults(faults: ActiveFault[]): void {
    this.#faults = faults
    for (const transport of this.#transports) transport.dropBrokenConnections()
    this.#wake()
  }

  #attach(transport: MemoryTransport): void {
    const { address } = transport.self
    if (address !== undefined && this.#listeners.has(address))
      throw new InvalidArgumentError(
        'address',
        `Cannot listen on ${address}: it is in use. Close the other member or choose another address`,
      )
    if (address !== undefined) this.#listeners.set(address, transport)
    this.#transports.add(transport)
    this.#wake()
  }

  #carry(from: number, to: number, arrive: () => void): void {
    let delaySteps = 0
    for (const fault of this.#faults) {
      if (!affects(fault, from, to) || ++fault.messages % fault.every !== 0) continue
      if (fault.kind === 'drop') return
      if (fault.kind === 'delay') delaySteps += fault.delaySteps
      else this.#enqueue(delaySteps + fault.delaySteps, arrive)
    }
    this.#enqueue(delaySteps, arrive)
  }

  #latency(from: number, to: number): number {
    const delays = this.#faults.filter((fault) => fault.kind === 'delay' && affects(fault, from, to))
    return delays.reduce((sum, { delaySteps }) => sum + delaySteps, 0)
  }

  #enqueue(delaySteps: number, arrive: () => void): void {
    const dueAt = this.#step + 1 + delaySteps
    const due = this.#inFlight.get(dueAt)
    if (due === undefined) this.#inFlight.set(dueAt, [arrive])
    else due.push(arrive)
    this.#wake()
  }

  #wake(): void {
    if (this.#isManual || this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      this.step()
    })
  }
}

function activate(fault: LinkFault): ActiveFault {
  checkOptions(fault, ['kind', 'from', 'to', 'every', 'delaySteps'])
  const { kind, from, to, every = 1, delaySteps = 1 } = fault
  if (!['drop', 'duplicate', 'delay'].includes(kind))
    throw new InvalidArgumentError(
      'kind',
      `Invalid kind ${formatValue(kind)}: expected drop, duplicate or delay`,
    )
  checkPositive('every', every)
  checkIndex('delaySteps', delaySteps)
  return { kind, from, to, every, delaySteps, messages: 0 }
}

function affects(fault: LinkFault, from: number, to: number): boolean {
  return (fault.from ?? from) === from && (fault.to ?? to) === to
}
