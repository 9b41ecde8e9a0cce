/** A whole new state: put together in memory, written as a checkpoint, and put in use by one record of the journal. */
import { strict as assert } from 'node:assert'
import type { StateBuilder } from '../backend.ts'
import type { Row, StateHead } from '../core/values.ts'
import type { Checkpoint } from './baseline.ts'
import { MapState } from './map-state.ts'

export interface BuildSteps {
  readonly write: (state: MapState) => Promise<Checkpoint>
  readonly use: (state: MapState, checkpoint: Checkpoint) => Promise<void>
  readonly remove: (checkpoint: Checkpoint) => void
}

export class FileStateBuilder implements StateBuilder {
  readonly #state = new MapState()
  readonly #steps: BuildSteps
  /** Written, and not handed over. */
  #checkpoint: Checkpoint | undefined

  constructor(steps: BuildSteps) {
    this.#steps = steps
  }

  add(rows: readonly Row[]): Promise<void> {
    return this.#state.putAll(rows)
  }

  async finish(head: StateHead): Promise<void> {
    this.#state.setHead(head)
    this.#checkpoint = await this.#steps.write(this.#state)
  }

  async publish(): Promise<void> {
    const checkpoint = this.#checkpoint
    assert(checkpoint !== undefined, 'a state is published before it is finished')
    this.#checkpoint = undefined
    await this.#steps.use(this.#state, checkpoint)
  }

  discard(): void {
    if (this.#checkpoint !== undefined) this.#steps.remove(this.#checkpoint)
  }
}
