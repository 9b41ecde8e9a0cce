import { isFile, type LogChange, type MetaValue, type ValueFile } from './change.ts'
import { budgetOf } from './summary-budget.ts'
import { maxInlineBytes } from './value-files.ts'

/** Returns the size of a large value that has no file, and 0 for any other. */
export function overflowBytesOf(value: MetaValue | undefined): number {
  return value === undefined || isFile(value) || value.length <= maxInlineBytes ? 0 : value.length
}

const noFiles: readonly ValueFile[] = []

/** The metadata of one log, in its own journal or in a shared one. */
export class LogMeta {
  readonly #values = new Map<string, MetaValue>()
  #budget = 0
  #overflowBytes = 0

  get values(): ReadonlyMap<string, MetaValue> {
    return this.#values
  }

  /** An upper bound on the bytes that the metadata occupies in a segment summary. */
  get budget(): number {
    return this.#budget
  }

  /** The part of the {@link budget} that large values take because they have no file. */
  get overflowBytes(): number {
    return this.#overflowBytes
  }

  /** Returns what the {@link budget} would be after `changes`. */
  budgetAfter(changes: LogChange['meta']): number {
    let budget = this.#budget
    for (const [key, value] of changes) budget += budgetOf(key, value) - budgetOf(key, this.#values.get(key))
    return budget
  }

  /** Applies `changes`. Returns the value files that they have replaced. */
  apply(changes: LogChange['meta']): readonly ValueFile[] {
    if (changes.size === 0) return noFiles
    const files: ValueFile[] = []
    for (const [key, value] of changes) {
      const before = this.#values.get(key)
      this.#budget += budgetOf(key, value) - budgetOf(key, before)
      this.#overflowBytes += overflowBytesOf(value) - overflowBytesOf(before)
      if (isFile(before)) files.push(before)
      if (value === undefined) this.#values.delete(key)
      else this.#values.set(key, value)
    }
    return files
  }
}
