/** Driver for a state machine. Creates temporary peer replicas to exchange snapshots with. */

import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { SimulatedDisk } from 'holdfast/disk'
import type { FailpointRegistry } from 'holdfast/failpoints'
import { FileStateMachine, type KeyValueStore, type StatePosition, type StateView } from 'holdfast/kv'
import { withScratchDirectory } from '../../core/scratch.ts'
import type { Environment, ObservedState, StoreDriver } from '../../core/subject.ts'
import { entriesToFill, type MachineCall } from './state-machine-calls.ts'
import { applyModelEntries, readModelView, text, wholeState } from './state-machine-entries.ts'
import { formatModelResult, type ModelEntry, observeModelView } from './state-machine-model.ts'
import { queryMachine } from './state-machine-queries.ts'

/** Constructs a state machine that stores its data in `directory`, without starting it. */
export type CreateStateMachine = (
  directory: string,
  options: Environment & { readonly failpoints?: FailpointRegistry },
) => KeyValueStore

async function start(
  create: CreateStateMachine,
  ...args: Parameters<CreateStateMachine>
): Promise<KeyValueStore> {
  const machine = create(...args)
  try {
    await machine.start()
    return machine
  } catch (error) {
    machine.abort()
    throw error
  }
}

export async function openStateMachine(
  create: CreateStateMachine,
  directory: string,
  failpoints: FailpointRegistry,
  environment?: Environment,
): Promise<StoreDriver<MachineCall>> {
  const machine = await start(create, directory, { failpoints, ...environment })
  // Peers get disks of their own, which are free of faults.
  const createPeer: CreateStateMachine = (path) =>
    create(path, environment ? { fileSystem: new SimulatedDisk() } : {})
  return new StateMachineDriver(createPeer, machine)
}

interface SnapshotPayload {
  readonly at: StatePosition
  readonly image: Uint8Array
}

/** A view that is kept from one observation to the next, to verify snapshot isolation. */
interface KeptView {
  readonly view: StateView
  readonly contents: string
  /** When the view was opened, by `performance.now()`. */
  readonly openedAt: number
}

/** A view expires after 10 s, and on a busy machine that much time can pass between two observations. */
const maxViewAgeMs = 9000

class StateMachineDriver implements StoreDriver<MachineCall> {
  readonly #create: CreateStateMachine
  readonly #machine: KeyValueStore
  #snapshot: SnapshotPayload | undefined
  #lastView: KeptView | undefined

  constructor(create: CreateStateMachine, machine: KeyValueStore) {
    this.#create = create
    this.#machine = machine
  }

  async perform(call: MachineCall): Promise<unknown> {
    const machine = this.#machine
    switch (call.kind) {
      case 'apply':
        return await applyBatch(machine, call)
      case 'fill':
        await applyModelEntries(machine, entriesToFill(machine.applied(), call.count))
        return 'OK'
      case 'install':
        this.#release()
        return await this.#install(call)
      case 'rebuild':
        return await this.#rebuild(call.log)
      case 'createSnapshot':
        this.#snapshot = await exportSnapshot(machine)
        return
      case 'collect':
        return await collect(machine, call.limit)
      case 'query':
        return queryMachine(machine)
      case 'reset':
        this.#release()
        this.#snapshot = undefined
        return await machine.reset()
      default:
        await machine[call.kind]()
        return
    }
  }

  observe(): ObservedState {
    const observed = observeModelView(readModelView(this.#machine))
    const isModified = this.#lastView !== undefined && hasChanged(this.#lastView)
    this.#release()
    const openedAt = performance.now()
    const view = this.#machine.view()
    this.#lastView = { view, contents: serializeView(view), openedAt }
    return isModified ? { ...observed, 'the previous read view': 'modified' } : observed
  }

  durable(): number {
    return this.#machine.durableApplied().index
  }

  async close(): Promise<void> {
    this.#release()
    await this.#machine.close()
  }

  simulateCrash(): void {
    this.#machine.abort()
  }

  #release(): void {
    this.#lastView?.view.release()
    this.#lastView = undefined
  }

  async #install({ log, isInterrupted }: Extract<MachineCall, { kind: 'install' }>): Promise<string> {
    const machine = this.#machine
    const { at, image } = await withPeer(createFilePeer, async (peer) => {
      await applyModelEntries(peer, log)
      return await exportSnapshot(peer)
    })
    const before = JSON.stringify(readModelView(machine))
    if (
      isInterrupted &&
      (await acceptsSnapshot(machine, { at, image: image.subarray(0, image.length >> 1) }))
    )
      return 'accepted a truncated snapshot'
    const states = await sampleStates(machine, machine.restore([image], at))
    const after = JSON.stringify(readModelView(machine))
    return [...states].every((state) => state === before || state === after)
      ? 'installed'
      : 'exposed a mix of the old and new state'
  }

  async #rebuild(log: readonly ModelEntry[]): Promise<string> {
    const { at, image } = this.#snapshot ?? (await exportSnapshot(this.#machine))
    const own = await this.#machine.digest({ deep: true })
    const other = await withPeer(this.#create, async (peer) => {
      await peer.restore([image], at)
      if (log.length > at.index) await applyModelEntries(peer, log.slice(at.index))
      return await peer.digest({ deep: true })
    })
    if (own.sha256 === other.sha256 && own.rollingChecksum === other.rollingChecksum) return 'identical'
    return `diverged after rebuilding from the snapshot at ${at.index}: ${JSON.stringify([own.at, other.at])}`
  }
}

const createFilePeer: CreateStateMachine = (directory) =>
  new FileStateMachine(directory, { create: true, segmentBytes: 16 * 1024, fileSystem: new SimulatedDisk() })

function withPeer<T>(create: CreateStateMachine, use: (peer: KeyValueStore) => Promise<T>): Promise<T> {
  return withScratchDirectory(async (directory) => {
    const peer = await start(create, join(directory, 'other'), {})
    try {
      return await use(peer)
    } finally {
      await peer.close()
    }
  })
}

async function applyBatch(
  machine: KeyValueStore,
  { entries, report }: Extract<MachineCall, { kind: 'apply' }>,
) {
  if (!report) return (await applyModelEntries(machine, entries)).map(({ code }) => code)
  const stop = new AbortController()
  const events = machine.watch(new Uint8Array(), { signal: stop.signal })
  try {
    await events.next()
    const codes = (await applyModelEntries(machine, entries)).map(formatModelResult)
    const expiredKeys: string[] = []
    // Queued events arrive in microtasks, so all of them precede the next event loop iteration.
    for (const drained = setImmediate(undefined); ; ) {
      const event = (await Promise.race([events.next(), drained]))?.value
      if (!event) return { codes, expiredKeys }
      if (event.kind === 'reset') return { codes, expiredKeys: 'reset' }
      if (event.kind === 'expire') expiredKeys.push(text(event.key))
    }
  } finally {
    stop.abort()
  }
}

/** Collects expired keys. Returns an error description unless exactly the oldest ones are removed. */
async function collect(machine: KeyValueStore, limit: number): Promise<string | undefined> {
  const stored = () => machine.expiries.expired(Number.MAX_SAFE_INTEGER).map(text)
  const before = stored()
  const keys = (await machine.collectExpired(limit)).map(text)
  return JSON.stringify([keys, stored()]) === JSON.stringify([before.slice(0, limit), before.slice(limit)])
    ? undefined
    : `collected [${keys}] of the expired keys [${before}]`
}

export async function exportSnapshot(machine: KeyValueStore): Promise<SnapshotPayload> {
  const { at, data, release } = await machine.snapshot()
  try {
    const chunks: Uint8Array[] = []
    for await (const chunk of data) chunks.push(Buffer.from(chunk))
    return { at, image: Buffer.concat(chunks) }
  } finally {
    release()
  }
}

async function acceptsSnapshot(machine: KeyValueStore, { at, image }: SnapshotPayload): Promise<boolean> {
  try {
    await machine.restore([image], at)
    return true
  } catch (error) {
    if ((error as Error).name === 'SnapshotError') return false
    throw error
  }
}

/** Samples the visible state while `committing` is pending. */
async function sampleStates(machine: KeyValueStore, committing: Promise<unknown>): Promise<Set<string>> {
  const states = new Set<string>()
  committing.catch(() => undefined)
  for (let ticks = 0; ticks < 20; ticks++) {
    states.add(JSON.stringify(readModelView(machine)))
    await setImmediate()
  }
  await committing
  return states
}

function hasChanged({ view, contents, openedAt }: KeptView): boolean {
  const mayHaveExpired = performance.now() - openedAt > maxViewAgeMs
  return !mayHaveExpired && serializeView(view) !== contents
}

function serializeView(view: StateView): string {
  const { items } = view.scan(wholeState)
  return JSON.stringify([view.at, items.map(([key, { value, ...rest }]) => [text(key), text(value), rest])])
}
