/** Driver for a state machine. Creates temporary peer replicas to exchange snapshots with. */

import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { SimulatedDisk } from 'holdfast/disk'
import type { FailpointRegistry } from 'holdfast/failpoints'
import type {
  CreateSnapshotRequest,
  KeyValueStore,
  SnapshotInstall,
  SnapshotManifest,
  StateView,
} from 'holdfast/kv'
import { withScratchDirectory } from '../core/scratch.ts'
import type { Environment, ObservedState, StoreDriver } from '../core/subject.ts'
import { entriesToFill, type MachineCall } from './state-machine-calls.ts'
import { readModelView, realEntry, text } from './state-machine-entries.ts'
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
    machine.simulateCrash()
    throw error
  }
}

export async function openStateMachine(
  create: CreateStateMachine,
  directory: string,
  failpoints: FailpointRegistry,
  environment?: Environment,
): Promise<StoreDriver<MachineCall>> {
  const open = () => start(create, directory, { failpoints, ...environment })
  // Peers get disks of their own, which are free of faults.
  const createPeer: CreateStateMachine = (path) =>
    create(path, environment ? { fileSystem: new SimulatedDisk() } : {})
  return new StateMachineDriver(createPeer, open, await open())
}

interface SnapshotPayload {
  readonly manifest: SnapshotManifest
  readonly blocks: readonly Uint8Array[]
}

class StateMachineDriver implements StoreDriver<MachineCall> {
  readonly #create: CreateStateMachine
  readonly #open: () => Promise<KeyValueStore>
  #machine: KeyValueStore
  /** The view opened by the last observation and its contents then, kept to verify snapshot isolation. */
  #lastView: { readonly view: StateView; readonly contents: string } | undefined

  constructor(create: CreateStateMachine, open: () => Promise<KeyValueStore>, machine: KeyValueStore) {
    this.#create = create
    this.#open = open
    this.#machine = machine
  }

  async perform(call: MachineCall): Promise<unknown> {
    const machine = this.#machine
    switch (call.kind) {
      case 'apply':
        return await applyBatch(machine, call)
      case 'fill':
        await machine.applyBatch(entriesToFill(machine.applied(), call.count).map(realEntry))
        return 'OK'
      case 'install':
        this.#release()
        return await this.#install(
          await this.#createPeerSnapshot(call.log, toSnapshotRequest(call)),
          call.isInterrupted,
        )
      case 'rebuild':
        return await this.#rebuild(call.log)
      case 'createSnapshot':
        await machine.createSnapshot(toSnapshotRequest(call))
        return
      case 'collect':
        return await collect(machine, call.limit)
      case 'query':
        return queryMachine(machine)
      case 'reset':
        this.#release()
        await machine.reset()
        return (await machine.listSnapshots()).length === 0 ? 'no snapshots' : 'snapshots survived the reset'
      default:
        await machine[call.kind]()
        return
    }
  }

  observe(): ObservedState {
    const observed = observeModelView(readModelView(this.#machine))
    const before = this.#lastView
    const isSame = before === undefined || serializeView(before.view) === before.contents
    this.#release()
    const view = this.#machine.view()
    this.#lastView = { view, contents: serializeView(view) }
    return isSame ? observed : { ...observed, 'the previous read view': 'modified' }
  }

  durable(): number {
    return this.#machine.durableApplied().index
  }

  async close(): Promise<void> {
    this.#release()
    await this.#machine.close()
  }

  simulateCrash(): void {
    this.#machine.simulateCrash()
  }

  #release(): void {
    this.#lastView?.view.release()
    this.#lastView = undefined
  }

  /** Creates a snapshot on a temporary replica that has applied `log`. */
  #createPeerSnapshot(log: readonly ModelEntry[], request: CreateSnapshotRequest): Promise<SnapshotPayload> {
    return withScratchDirectory(async (directory) => {
      const other = await start(this.#create, join(directory, 'other'), {})
      try {
        await other.applyBatch(log.map(realEntry))
        return await exportSnapshot(other, (await other.createSnapshot(request)).id)
      } finally {
        await other.close()
      }
    })
  }

  async #install({ manifest, blocks }: SnapshotPayload, isInterrupted = false): Promise<string> {
    // Flush first, so that the simulated crash below does not lose applied entries.
    if (isInterrupted) await this.#machine.flush()
    const before = JSON.stringify(readModelView(this.#machine))
    const isNew = manifest.applied.index > this.#machine.applied().index
    let install = await this.#machine.beginInstall(manifest)
    try {
      for (const [block, bytes] of blocks.entries()) {
        if (isNew && (await acceptsCorruptBlock(install, block, bytes))) return 'accepted a corrupt block'
        await install.write(block, bytes)
      }
      if (isInterrupted) {
        this.#machine.simulateCrash()
        this.#machine = await this.#open()
        install = await this.#machine.beginInstall(manifest)
        if (install.have().size < blocks.length) return 'lost received blocks'
      }
      if (JSON.stringify(readModelView(this.#machine)) !== before)
        return 'state changed before the install committed'
      const states = await sampleStates(this.#machine, install.commit())
      const after = JSON.stringify(readModelView(this.#machine))
      return [...states].every((state) => state === before || state === after)
        ? 'installed'
        : 'exposed a mix of the old and new state'
    } catch (error) {
      // Abort rather than leave the install resumable, because the next snapshot may be a different one.
      await install.abort()
      throw error
    }
  }

  async #rebuild(log: readonly ModelEntry[]): Promise<string> {
    const newest = await this.#machine.currentSnapshot()
    // A crash during an install may leave a snapshot that was never activated.
    if (newest === undefined || newest.applied.index > this.#machine.applied().index) return 'identical'
    const { manifest, blocks } = await exportSnapshot(this.#machine, newest.id)
    // The log may since have diverged from such a snapshot, in which case there is nothing to compare.
    const before = log.filter(({ index }) => index <= manifest.applied.index)
    const own = await this.#createPeerSnapshot(before, {})
    if (own.manifest.applied.rollingChecksum !== manifest.applied.rollingChecksum) return 'identical'
    const [{ at, sha256 }, other] = await Promise.all([
      this.#machine.digest({ deep: true }),
      withScratchDirectory(async (directory) => {
        const replica = await start(this.#create, join(directory, 'other'), {})
        try {
          const install = await replica.beginInstall(manifest)
          for (const [block, bytes] of blocks.entries()) await install.write(block, bytes)
          await install.commit()
          await replica.applyBatch(log.filter(({ index }) => index > manifest.applied.index).map(realEntry))
          return await replica.digest({ deep: true })
        } finally {
          await replica.close()
        }
      }),
    ])
    if (sha256 === other.sha256) return 'identical'
    return `diverged after rebuilding from the snapshot at ${manifest.applied.index}: ${JSON.stringify([at, other.at])}`
  }
}

const toSnapshotRequest = ({ native }: { readonly native?: boolean }): CreateSnapshotRequest => ({
  kind: native ? 'native' : 'stream',
})

async function applyBatch(
  machine: KeyValueStore,
  { entries, report }: Extract<MachineCall, { kind: 'apply' }>,
) {
  const batch = entries.map(realEntry)
  const { results, expired } = await machine.applyBatch(batch)
  for (const { command } of batch)
    for (const part of Object.values(command)) if (part instanceof Uint8Array) part.fill(0xee)
  if (!report) return results.map(({ code }) => code)
  return {
    codes: results.map(formatModelResult),
    expiredKeys: expired === 'truncated' ? expired : expired.map(text),
  }
}

/** Collects expired keys. Returns an error description if the reported count is wrong or exceeds `limit`. */
async function collect(machine: KeyValueStore, limit: number): Promise<string | undefined> {
  const stored = () => machine.expiries.expired(Number.MAX_SAFE_INTEGER).length
  const before = stored()
  const count = await machine.collectExpired(limit)
  return count === before - stored() && count <= limit
    ? undefined
    : `reported an incorrect count of ${count} collected keys`
}

async function exportSnapshot(machine: KeyValueStore, id: string): Promise<SnapshotPayload> {
  const source = await machine.openSnapshot(id)
  try {
    const blocks: Uint8Array[] = []
    for await (const { bytes } of source.blocks()) blocks.push(bytes)
    return { manifest: source.manifest, blocks }
  } finally {
    await source.close()
  }
}

async function acceptsCorruptBlock(
  install: SnapshotInstall,
  block: number,
  bytes: Uint8Array,
): Promise<boolean> {
  const corrupt = Uint8Array.from(bytes)
  corrupt[bytes.length - 1] = Number(bytes.at(-1)) ^ 1
  return await install.write(block, corrupt).then(
    () => true,
    () => false,
  )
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

function serializeView(view: StateView): string {
  const { items } = view.scan({ limit: Number.MAX_SAFE_INTEGER })
  return JSON.stringify([view.at, items.map(([key, { value, ...rest }]) => [text(key), text(value), rest])])
}
