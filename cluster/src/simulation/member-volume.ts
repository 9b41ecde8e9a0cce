/** A member's disk, together with the simulator's knowledge of its contents. */

import { isDeepStrictEqual } from 'node:util'
import { HoldfastError } from 'holdfast'
import type { SimulatedDisk } from 'holdfast/disk'
import { compareBytes, findJournal, Path, readFileSync, type SeededRandom } from 'holdfast/internal'
import { storeDirectory, type Volume } from 'holdfast/internal/simulation'

/**
 * A flipped bit. `context` holds the bytes up to and including the flipped one, and is compared with the file
 * later to tell whether the damage has been overwritten.
 */
interface Flip {
  readonly path: string
  readonly offset: number
  readonly bit: number
  readonly context: Buffer
}

const contextBytes = 64

export class MemberVolume implements Volume {
  disk: SimulatedDisk
  /** The last index that an on-disk machine declared durable. */
  syncedIndex = 0
  /** Whether the volume was mounted by mistake, in place of the member's current one. */
  isWrong = false
  /** Whether a bit has ever flipped, which explains a repair. */
  hasRotted = false
  /** Whether the machine's checksum is wrong until its state is replaced. */
  hasDiverged = false
  #flips: readonly Flip[] = []

  constructor(disk: SimulatedDisk) {
    this.disk = disk
  }

  copy(): MemberVolume {
    const copy = new MemberVolume(this.disk.kill())
    copy.#flips = this.#flips
    copy.hasRotted = this.hasRotted
    return copy
  }

  /** Lists the files below `directory`, in an order that depends only on the seed. */
  filesIn(directory: string): string[] {
    const root = new Path(directory, this.disk.kill())
    const list = (path: Path): string[] =>
      path
        .entries()
        .flatMap(({ name, kind }) =>
          kind === 'directory' ? list(path.join(name)) : path.join(name).absolute,
        )
    return root.exists() ? list(root).sort() : []
  }

  /** Flips a bit in the used part of a file. Returns false if there is nothing to corrupt. */
  corrupt(path: string, random: SeededRandom): boolean {
    const file = new Path(path, this.disk.kill())
    const bytes = file.exists() ? readFileSync(file) : Buffer.alloc(0)
    // Round up, because the last bytes may be a checksum of random ids, and happen to be zero.
    const blocks = Math.ceil((bytes.findLastIndex((byte) => byte !== 0) + 1) / contextBytes)
    const usedBytes = Math.min(blocks * contextBytes, bytes.length)
    if (usedBytes === 0 || this.#flips.some((flip) => flip.path === path)) return false
    const [offset, bit] = [random.integer(0, usedBytes - 1), random.integer(0, 7)]
    this.disk.flipBit(path, offset, bit)
    this.#flips = [...this.#flips, { path, offset, bit, context: this.#readContext(path, offset) }]
    this.hasRotted = true
    return true
  }

  /** Undoes all corruption, as copying the files from a backup would. Returns whether there was any. */
  repair(): boolean {
    const flips = this.#remainingFlips()
    for (const { path, offset, bit } of flips) this.disk.flipBit(path, offset, bit)
    this.#flips = []
    return flips.length > 0
  }

  /**
   * Undoes the corruption if it affects the log's last write. Until a later write proves that the last one
   * was durable, recovery cannot tell corruption there from a torn write, and discards it. Every log has this
   * limitation, so the simulation must not report it as a bug.
   */
  spareLastWrite(): void {
    if (this.#flips.length === 0) return
    const intact = this.copy()
    intact.repair()
    const end = findLogEnd(this.disk.kill())
    if (end !== undefined && !isDeepStrictEqual(end, findLogEnd(intact.disk))) this.repair()
  }

  #remainingFlips(): Flip[] {
    return this.#flips.filter(
      ({ path, offset, context }) => compareBytes(this.#readContext(path, offset), context) === 0,
    )
  }

  #readContext(path: string, offset: number): Buffer {
    const file = new Path(path, this.disk.kill())
    if (!file.exists()) return Buffer.alloc(0)
    return readFileSync(file).subarray(Math.max(0, offset + 1 - contextBytes), offset + 1)
  }
}

function findLogEnd(disk: SimulatedDisk): readonly number[] | undefined {
  try {
    const { sequence, end } = findJournal(new Path(storeDirectory, disk), { log: 'log', kind: 'log' })
    return [sequence, end]
  } catch (error) {
    if (error instanceof HoldfastError) return undefined
    throw error
  }
}
