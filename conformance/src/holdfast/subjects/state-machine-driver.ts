/** Driver for a state machine. Creates temporary peer replicas to exchange snapshots with. */

import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { SimulatedDisk } from 'holdfast/disk'
import type { FailpointRegistry } from 'holdfast/failpoints'
import { watchStore } from 'holdfast/internal'
import { FileStateMachine, type KeyValueStore, type StatePosition, type StateSnapshot } from 'holdfast/kv'
import { withScratchDirectory } from '../../core/scratch.ts'
import type { Environment, ObservedState, StoreDriver } from '../../core/subject.ts'
import { entriesToFill, type MachineCall } from './state-machine-calls.ts'
import { applyModelEntries, readModelView, text } from './state-machine-entries.ts'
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

class StateMachineDriver implements StoreDriver<MachineCall> {
  readonly #create: CreateStateMachine
  readonly #machine: KeyValueStore
  /** Only a rebuild reads it, which shows whether the batches in between have changed it. */
  #snapshot: StateSnapshot | undefined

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
        this.#release()
        this.#snapshot = await machine.snapshot()
        return
      case 'collect':
        return await collect(machine, call.limit)
      case 'query':
        return queryMachine(machine)
      case 'reset':
        this.#release()
        return await machine.reset()
      default:
        await machine[call.kind]()
        return
    }
  }

  observe(): ObservedState {
    return observeModelView(readModelView(this.#machine))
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
    this.#snapshot?.release()
    this.#snapshot = undefined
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
    const { at, image } = await (this.#snapshot
      ? readSnapshot(this.#snapshot)
      : exportSnapshot(this.#machine))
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
  const events = watchStore(machine, new Uint8Array(), { signal: stop.signal })
  try {
    await events.next()
    const codes = (await applyModelEntries(machine, entries)).map(formatModelResult)
    const expiredKeys: string[] = []
    // Queued events arrive in microtasks, so all of them precede the next event loop iteration.
    for (const drained = setImmediate(undefined); ;) {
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
  const snapshot = await machine.snapshot()
  try {
    return await readSnapshot(snapshot)
  } finally {
    snapshot.release()
  }
}

async function readSnapshot({ at, data }: StateSnapshot): Promise<SnapshotPayload> {
  const chunks: Uint8Array[] = []
  for await (const chunk of data) chunks.push(chunk)
  return { at, image: Buffer.concat(chunks) }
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
