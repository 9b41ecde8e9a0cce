/** An open state machine, and the other replicas that it sends snapshots to and gets them from. */

import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { SimulatedDisk } from 'holdfast/disk'
import type { FailpointRegistry } from 'holdfast/failpoints'
import type {
  CreateSnapshotRequest,
  SnapshotInstall,
  SnapshotManifest,
  StateMachine,
  StateView,
} from 'holdfast/kv'
import { inScratch } from '../core/scratch.ts'
import type { Environment, Facts, Storage } from '../core/subject.ts'
import { type Call, entriesToFill } from './state-machine-calls.ts'
import { realEntry, text, viewOf } from './state-machine-entries.ts'
import { factsOf, type ModelEntry, sayResult } from './state-machine-model.ts'
import { ask } from './state-machine-questions.ts'

/** Makes a state machine that keeps its state in `directory`. It is not opened yet. */
export type CreateStateMachine = (
  directory: string,
  options: Environment & { readonly failpoints?: FailpointRegistry },
) => StateMachine

async function start(
  create: CreateStateMachine,
  ...where: Parameters<CreateStateMachine>
): Promise<StateMachine> {
  const machine = create(...where)
  try {
    await machine.start()
    return machine
  } catch (error) {
    machine.abandon()
    throw error
  }
}

export async function openStateMachine(
  create: CreateStateMachine,
  directory: string,
  failpoints: FailpointRegistry,
  environment?: Environment,
): Promise<Storage<Call>> {
  const open = () => start(create, directory, { failpoints, ...environment })
  // Peers get disks of their own, which are free of faults.
  const createPeer: CreateStateMachine = (path) =>
    create(path, environment ? { fileSystem: new SimulatedDisk() } : {})
  return new OpenStateMachine(createPeer, open, await open())
}

/** A snapshot on its way. */
interface Sent {
  readonly manifest: SnapshotManifest
  readonly blocks: readonly Uint8Array[]
}

class OpenStateMachine implements Storage<Call> {
  readonly #create: CreateStateMachine
  readonly #open: () => Promise<StateMachine>
  #machine: StateMachine
  /** A view of the moment when it was last looked at, and what it showed then. */
  #held: { readonly view: StateView; readonly shown: string } | undefined

  constructor(create: CreateStateMachine, open: () => Promise<StateMachine>, machine: StateMachine) {
    this.#create = create
    this.#open = open
    this.#machine = machine
  }

  async perform(call: Call): Promise<unknown> {
    const machine = this.#machine
    switch (call.kind) {
      case 'apply':
        return await applyBatch(machine, call)
      case 'fill':
        await machine.applyBatch(entriesToFill(machine.applied(), call.count).map(realEntry))
        return 'OK'
      case 'install':
        this.#release()
        return await this.#install(await this.#sentBy(call.log, kindOf(call)), call.isCut)
      case 'rebuild':
        return await this.#rebuild(call.log)
      case 'createSnapshot':
        await machine.createSnapshot(kindOf(call))
        return
      case 'collect':
        return await collect(machine, call.limit)
      case 'ask':
        return ask(machine)
      case 'reset':
        this.#release()
        await machine.reset()
        return (await machine.listSnapshots()).length === 0 ? 'no snapshots' : 'snapshots of before'
      default:
        await machine[call.kind]()
        return
    }
  }

  look(): Facts {
    const facts = factsOf(viewOf(this.#machine))
    const before = this.#held
    const isSame = before === undefined || showMoment(before.view) === before.shown
    this.#release()
    const view = this.#machine.view()
    this.#held = { view, shown: showMoment(view) }
    return isSame ? facts : { ...facts, 'a view of the moment before': 'has changed' }
  }

  durable(): number {
    return this.#machine.durableApplied().index
  }

  async close(): Promise<void> {
    this.#release()
    await this.#machine.close()
  }

  abandon(): void {
    this.#machine.abandon()
  }

  #release(): void {
    this.#held?.view.release()
    this.#held = undefined
  }

  /** The snapshot of another replica that has applied `log`. */
  #sentBy(log: readonly ModelEntry[], request: CreateSnapshotRequest): Promise<Sent> {
    return inScratch(async (directory) => {
      const other = await start(this.#create, join(directory, 'other'), {})
      try {
        await other.applyBatch(log.map(realEntry))
        return await sendFrom(other, (await other.createSnapshot(request)).id)
      } finally {
        await other.close()
      }
    })
  }

  async #install({ manifest, blocks }: Sent, isCut = false): Promise<string> {
    // What is not durable is gone when it is cut short.
    if (isCut) await this.#machine.flush()
    const before = JSON.stringify(viewOf(this.#machine))
    const isNew = manifest.applied.index > this.#machine.applied().index
    let install = await this.#machine.beginInstall(manifest)
    try {
      for (const [block, bytes] of blocks.entries()) {
        if (isNew && (await takesDamaged(install, block, bytes))) return 'it takes a damaged block'
        await install.write(block, bytes)
      }
      if (isCut) {
        this.#machine.abandon()
        this.#machine = await this.#open()
        install = await this.#machine.beginInstall(manifest)
        if (install.have().size < blocks.length) return 'it has lost what it had received'
      }
      if (JSON.stringify(viewOf(this.#machine)) !== before)
        return 'it shows another state before that is whole'
      const shown = await watch(this.#machine, install.commit())
      const after = JSON.stringify(viewOf(this.#machine))
      return [...shown].every((one) => one === before || one === after)
        ? 'as it should'
        : 'it shows a mix of two states'
    } catch (error) {
      // It could be tried again; but what is received next may be another's.
      await install.abort()
      throw error
    }
  }

  async #rebuild(log: readonly ModelEntry[]): Promise<string> {
    const newest = await this.#machine.currentSnapshot()
    // A crash may leave the snapshot of an install that was not put in use.
    if (newest === undefined || newest.applied.index > this.#machine.applied().index) return 'the same'
    const { manifest, blocks } = await sendFrom(this.#machine, newest.id)
    // Of an install that a crash has ended, the snapshot may be there, and the log has gone on with other entries.
    const before = log.filter(({ index }) => index <= manifest.applied.index)
    const own = await this.#sentBy(before, {})
    if (own.manifest.applied.chain !== manifest.applied.chain) return 'the same'
    const [{ at, sha256 }, other] = await Promise.all([
      this.#machine.digest({ deep: true }),
      inScratch(async (directory) => {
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
    if (sha256 === other.sha256) return 'the same'
    return `another, of the snapshot at ${manifest.applied.index}: ${JSON.stringify([at, other.at])}`
  }
}

const kindOf = ({ native }: { readonly native?: boolean }): CreateSnapshotRequest => ({
  kind: native ? 'native' : 'stream',
})

async function applyBatch(machine: StateMachine, { entries, report }: Extract<Call, { kind: 'apply' }>) {
  const given = entries.map(realEntry)
  const { results, expired } = await machine.applyBatch(given)
  for (const { command } of given)
    for (const part of Object.values(command)) if (part instanceof Uint8Array) part.fill(0xee)
  if (!report) return results.map(({ code }) => code)
  return { codes: results.map(sayResult), ended: expired === 'truncated' ? expired : expired.map(text) }
}

/** Says nothing where as many have gone as it says, and not more than it may. */
async function collect(machine: StateMachine, limit: number): Promise<string | undefined> {
  const stored = () => machine.leases.expired(Number.MAX_SAFE_INTEGER).length
  const before = stored()
  const count = await machine.collectExpired(limit)
  return count === before - stored() && count <= limit ? undefined : `it says that ${count} are gone`
}

async function sendFrom(machine: StateMachine, id: string): Promise<Sent> {
  const source = await machine.openSnapshot(id)
  try {
    const blocks: Uint8Array[] = []
    for await (const { bytes } of source.blocks()) blocks.push(bytes)
    return { manifest: source.manifest, blocks }
  } finally {
    await source.close()
  }
}

async function takesDamaged(install: SnapshotInstall, block: number, bytes: Uint8Array): Promise<boolean> {
  const damaged = Uint8Array.from(bytes)
  damaged[bytes.length - 1] = Number(bytes.at(-1)) ^ 1
  return await install.write(block, damaged).then(
    () => true,
    () => false,
  )
}

/** What it shows while `committing` is under way. */
async function watch(machine: StateMachine, committing: Promise<unknown>): Promise<Set<string>> {
  const shown = new Set<string>()
  committing.catch(() => undefined)
  for (let turns = 0; turns < 20; turns++) {
    shown.add(JSON.stringify(viewOf(machine)))
    await setImmediate()
  }
  await committing
  return shown
}

function showMoment(view: StateView): string {
  const { items } = view.scan({ limit: Number.MAX_SAFE_INTEGER })
  return JSON.stringify([view.at, items.map(([key, { value, ...rest }]) => [text(key), text(value), rest])])
}
