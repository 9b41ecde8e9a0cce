/** The single queue through which batches, restores, control records and reads reach the state machine. */
import assert from 'node:assert/strict'
import { reportFailure, SnapshotError } from 'holdfast'
import { checkSynchronous, markMachineUsed, nextTurn, notify } from 'holdfast/internal'
import type { SnapshotInfo } from 'holdfast/raft'
import type { CommittedCommand, Position } from 'holdfast/state-machine'
import { Checksums, type StateChecksum } from './checksums.ts'
import { callMachine } from './compactor.ts'
import type { ControlState, EntryEffect } from './control-state.ts'
import { isRecoverable } from './errors.ts'
import { applicationMachineOf, withMinVersion } from './machine.ts'
import { checkBatchResults } from './machine-output.ts'
import type { ReplicaSettings } from './options.ts'
import { assertVersionSupported, matchingSnapshots, restoreSnapshot } from './recovery.ts'

const maxBatchBytes = 256 * 1024
const sliceMs = 5
const stallRetryMs = 1000

export interface ApplyLoopDeps {
  /** Receives the effects of a batch, and the results of its new commands in order. */
  readonly onBatch: (effects: readonly EntryEffect[], results: readonly unknown[]) => void
  /** Resolves when the machine's state may be replaced. */
  readonly beforeRestore: () => Promise<unknown>
  readonly onRestored: (snapshot: SnapshotInfo) => void
  readonly onFailed: (error: unknown) => void
}

interface Job {
  readonly run: () => unknown
  readonly reject: (error: unknown) => void
}

/** A batch that has been applied to the control state, but not yet to the machine. */
interface PreparedBatch {
  readonly effects: readonly EntryEffect[]
  readonly through: Position
  /** Whether to sample the checksum after it. */
  readonly isSampled: boolean
}

export class ApplyLoop {
  readonly #settings: ReplicaSettings
  readonly #deps: ApplyLoopDeps
  readonly #checksums: Checksums
  readonly #tasks: Job[] = []
  #reads: (Job & { readonly index: number })[] = []
  #control: ControlState
  #applied: Position
  #committedIndex: number
  /** Kept after a recoverable error, because preparing it again would drop its commands as duplicates. */
  #prepared: PreparedBatch | undefined
  #stall: { readonly error: unknown; readonly retryAt: number } | undefined
  #running: Promise<void> | undefined
  /** Whether the machine may be in an intermediate state that reads must not see. */
  #isMutating = false
  #stopError: Error | undefined

  constructor(settings: ReplicaSettings, deps: ApplyLoopDeps, control: ControlState) {
    this.#settings = settings
    this.#deps = deps
    this.#checksums = new Checksums(settings)
    this.#control = control
    this.#applied = control.position
    this.#committedIndex = control.position.index
  }

  /** The control state, which is ahead of {@link applied} while a batch is in progress. */
  get control(): ControlState {
    return this.#control
  }

  get applied(): Position {
    return this.#applied
  }

  get committedIndex(): number {
    return this.#committedIndex
  }

  get checksums(): readonly StateChecksum[] {
    return this.#checksums.recent
  }

  /** The recoverable error that currently prevents progress, if any. */
  get stallError(): unknown {
    return this.#stall?.error
  }

  /** Resolves when the loop has run out of work, stalled or stopped. */
  async idle(): Promise<void> {
    await this.#running
  }

  advance(committedIndex: number): void {
    this.#committedIndex = Math.max(this.#committedIndex, committedIndex)
    this.#wake()
  }

  tick(): void {
    if (
      this.#running === undefined &&
      this.#prepared === undefined &&
      this.#checksums.isDueAtRest(this.#applied)
    )
      this.exclusive(({ position }) => this.#checksums.sample(position)).catch(
        (error) => this.#stopError ?? this.#deps.onFailed(error),
      )
    if (this.#stall === undefined || this.#settings.runtime.now() < this.#stall.retryAt) return
    this.#stall = undefined
    this.#wake()
  }

  /** Runs `task` between two batches. Reads continue meanwhile. */
  exclusive<T>(task: (control: ControlState) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#stopError) throw this.#stopError
      this.#tasks.push({ run: () => task(this.#control).then(resolve, reject), reject })
      this.#wake()
    })
  }

  /** Calls `read` between two batches, once `index` is applied. */
  read<T>(index: number, read: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#stopError) throw this.#stopError
      if (index <= this.#applied.index && !this.#isMutating) resolve(read())
      else this.#reads.push({ index, run: () => resolve(read()), reject })
    })
  }

  /** Rejects waiting tasks and reads. A machine call in progress runs to completion. */
  stop(error: Error): void {
    this.#stopError = error
    for (const { reject } of [...this.#tasks.splice(0), ...this.#reads.splice(0)]) reject(error)
  }

  #wake(): void {
    // Start in a microtask, so that listeners never run inside the engine's own call.
    this.#running ??= Promise.resolve().then(() => this.#run())
  }

  async #run(): Promise<void> {
    const { runtime, log } = this.#settings
    try {
      for (let sliceEnd = runtime.now() + sliceMs; !this.#stopError && !this.#stall;) {
        const { index } = this.#applied
        if (this.#prepared) await this.#applyNext()
        else if (this.#tasks.length > 0) await this.#tasks.shift()?.run()
        else if (index >= this.#committedIndex) break
        else if (runtime.now() >= sliceEnd) sliceEnd = await nextTurn().then(() => runtime.now() + sliceMs)
        else if (index < log.purgeBoundary.index) await this.#restore()
        // Rule R1: the machine must not get ahead of the log that survives a power failure.
        else if (index >= log.durableIndex) await log.flush(0)
        else await this.#applyNext()
      }
    } catch (error) {
      this.#deps.onFailed(error)
    }
    this.#running = undefined
  }

  async #applyNext(): Promise<void> {
    try {
      this.#prepared ??= this.#prepare(Math.min(this.#committedIndex, this.#settings.log.durableIndex))
      await this.#apply(this.#prepared)
    } catch (error) {
      this.#reportFailure('apply', error)
      throw error
    }
  }

  #reportFailure(operation: 'apply' | 'install', error: unknown): void {
    const { name, observer } = this.#settings
    reportFailure(observer, { log: name, store: 'replica', operation, error })
  }

  #prepare(lastIndex: number): PreparedBatch {
    const entries = this.#settings.log.entries(this.#applied.index + 1, lastIndex + 1, maxBatchBytes)
    assert(entries.length > 0, 'the log must contain every committed entry after its purge boundary')
    assert(this.#control.position.index === this.#applied.index, 'one batch is prepared at a time')
    const effects: EntryEffect[] = []
    let isSampled = false
    for (const entry of entries) {
      const before = this.#control.position
      const effect = this.#control.advance(entry)
      if (effect) effects.push(effect)
      isSampled = this.#checksums.isDueAfter(before, this.#control.position)
      if (isSampled) break
    }
    return { effects, through: this.#control.position, isSampled }
  }

  async #apply({ effects, through, isSampled }: PreparedBatch): Promise<void> {
    const { machine, log, name, observer, runtime, hitNeverInDoubt } = this.#settings
    const startedAt = runtime.now()
    const expected = effects.reduce((sum, { revisions }) => sum + revisions.filter(Boolean).length, 0)
    assert(through.index <= this.#committedIndex, 'only committed entries are applied')
    let results: readonly unknown[]
    try {
      // Persist the commit index first, or a restart would resume with an outdated membership or version.
      if (through.version !== this.#applied.version || effects.some(({ membership }) => membership))
        await log.flush(through.index)
      for (const { position } of effects) assertVersionSupported(this.#settings, position)
      hitNeverInDoubt('replica.apply.before')
      if (effects.length > 0) markMachineUsed(applicationMachineOf(machine))
      this.#isMutating = true
      results = await callMachine(through.index, async () =>
        checkBatchResults(
          await machine.applyBatch(this.#decode(effects), withMinVersion(through, machine)),
          expected,
        ),
      )
    } catch (error) {
      if (!isRecoverable(error)) throw error
      this.#stall = { error, retryAt: runtime.now() + stallRetryMs }
      this.#reportFailure('apply', error)
      return this.#resumeReads()
    }
    hitNeverInDoubt('replica.apply.after')
    this.#prepared = undefined
    this.#applied = through
    notify(() =>
      observer.onOperation?.({
        log: name,
        kind: 'apply',
        commands: expected,
        durationMs: runtime.now() - startedAt,
      }),
    )
    if (!this.#stopError) this.#deps.onBatch(effects, results)
    this.#resumeReads()
    if (isSampled && !this.#stopError) await this.#checksums.sample(through)
  }

  #decode(effects: readonly EntryEffect[]): CommittedCommand<unknown>[] {
    const commands: CommittedCommand<unknown>[] = []
    for (const { envelope, position, revisions } of effects) {
      const { index, term, time, version } = position
      envelope.proposals.forEach(({ payload }, offset) => {
        const revision = revisions[offset]
        if (!revision) return
        // The machine owns its command, whereas the entry is shared with the messages to other members.
        const command = this.#settings.codec.decode(new Uint8Array(payload))
        checkSynchronous('codec.decode', command)
        commands.push({ command, index, term, time, revision, version })
      })
    }
    return commands
  }

  async #restore(): Promise<void> {
    const { log, name, observer, runtime, hitNeverInDoubt } = this.#settings
    await this.#deps.beforeRestore()
    const startedAt = runtime.now()
    const { index } = log.purgeBoundary
    try {
      // Rule R4: the log is the commit point of an install, so it must be durable before the machine changes.
      await log.flush(index)
      if (this.#stopError || log.purgeBoundary.index !== index) return
      const snapshot = matchingSnapshots(this.#settings).find((info) => info.index === index)
      if (snapshot === undefined) throw missingSnapshotError(index)
      assert(index > this.#applied.index, 'a restore never moves the machine backward')
      hitNeverInDoubt('replica.install.committed')
      this.#isMutating = true
      this.#checksums.clear()
      this.#control = await restoreSnapshot(this.#settings, snapshot)
      hitNeverInDoubt('replica.install.after')
      this.#applied = this.#control.position
      this.#committedIndex = Math.max(this.#committedIndex, index)
      notify(() =>
        observer.onOperation?.({
          log: name,
          kind: 'install',
          bytes: snapshot.bytes,
          durationMs: runtime.now() - startedAt,
        }),
      )
      if (!this.#stopError) this.#deps.onRestored(snapshot)
    } catch (error) {
      this.#reportFailure('install', error)
      throw error
    }
    this.#resumeReads()
  }

  #resumeReads(): void {
    this.#isMutating = false
    const ready = this.#reads.filter(({ index }) => index <= this.#applied.index)
    this.#reads = this.#reads.filter(({ index }) => index > this.#applied.index)
    for (const { run, reject } of ready) {
      try {
        run()
      } catch (error) {
        reject(error)
      }
    }
  }
}

export function missingSnapshotError(index: number): SnapshotError {
  return new SnapshotError(
    { snapshot: undefined, kind: 'notFound' },
    `Cannot install the snapshot at index ${index}: it is not in the snapshot store. Receive it first`,
  )
}
