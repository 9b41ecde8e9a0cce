/** A member's disk, together with the simulator's knowledge of its contents. */
import { SimulatedDisk } from '../disk/index.ts'
import { Path } from '../files/index.ts'
import type { Dice } from './dice.ts'

export const storeDirectory = '/store'

export class Volume {
  disk: SimulatedDisk
  /** The last index that an on-disk machine declared durable. */
  syncedIndex = 0
  /** Whether the volume was mounted by mistake, in place of the member's current one. */
  isWrong = false
  /** The offset of the flipped bit in each corrupted file. */
  readonly #flips = new Map<string, number>()

  private constructor(disk: SimulatedDisk) {
    this.disk = disk
  }

  static empty(dice: Dice): Volume {
    return new Volume(
      new SimulatedDisk({ seed: dice.integer(0, 2 ** 32 - 1), delayTicks: dice.pick([0, 0, 1]) }),
    )
  }

  copy(): Volume {
    const copy = new Volume(this.disk.kill())
    for (const [path, offset] of this.#flips) copy.#flips.set(path, offset)
    return copy
  }

  /** Flips a bit in a snapshot's data. Returns false if there is nothing to corrupt. */
  corruptSnapshot(id: string, dice: Dice): boolean {
    const file = new Path(storeDirectory, this.disk).join('snapshots', id, 'data')
    const size = file.stat()?.size ?? 0
    if (size === 0 || this.#flips.has(file.absolute)) return false
    const offset = dice.integer(0, size - 1)
    this.disk.flipBit(file.absolute, offset)
    this.#flips.set(file.absolute, offset)
    return true
  }

  /** Undoes all corruption, as copying the files from a backup would. Returns whether there was any. */
  repair(): boolean {
    const flips = [...this.#flips].filter(([path]) => new Path(path, this.disk).exists())
    for (const [path, offset] of flips) this.disk.flipBit(path, offset)
    this.#flips.clear()
    return flips.length > 0
  }
}
