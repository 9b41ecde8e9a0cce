/**
 * Builds a replacement state in memory, writes it as a checkpoint, and activates it with one journal record.
 */
import { strict as assert } from 'node:assert'
import type { StateBuilder } from '../backend.ts'
import type { AppliedState, Row } from '../commands/values.ts'
import { MemoryState } from './memory-state.ts'
import type { Checkpoint } from './recovery-point.ts'

interface FileStateBuilderDeps {
  readonly write: (state: MemoryState) => Promise<Checkpoint>
  readonly activate: (state: MemoryState, checkpoint: Checkpoint) => Promise<void>
  readonly remove: (checkpoint: Checkpoint) => void
}

export class FileStateBuilder implements StateBuilder {
  readonly #state = new MemoryState()
  readonly #deps: FileStateBuilderDeps
  /** The checkpoint, from the time it is written until it is published. */
  #checkpoint: Checkpoint | undefined

  constructor(deps: FileStateBuilderDeps) {
    this.#deps = deps
  }

  add(rows: readonly Row[]): void {
    this.#state.putAll(rows)
  }

  async finish(applied: AppliedState): Promise<void> {
    this.#state.setApplied(applied)
    this.#checkpoint = await this.#deps.write(this.#state)
  }

  async publish(): Promise<void> {
    const checkpoint = this.#checkpoint
    assert(checkpoint !== undefined, 'finish() must be called before publish()')
    this.#checkpoint = undefined
    await this.#deps.activate(this.#state, checkpoint)
  }

  discard(): void {
    if (this.#checkpoint !== undefined) this.#deps.remove(this.#checkpoint)
  }
}
