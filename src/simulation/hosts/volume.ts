import type { SeededRandom } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../disk/index.ts'

export const storeDirectory = '/store'

/** A host's storage. Each crash replaces its disk with what has survived. */
export interface Volume {
  disk: SimulatedDisk
}

export function createDisk(random: SeededRandom): SimulatedDisk {
  return new SimulatedDisk({ seed: random.integer(0, 2 ** 32 - 1), delayTicks: random.pick([0, 0, 1]) })
}
