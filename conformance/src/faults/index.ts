/** Every ending. A new one is a file in this folder, and a word here. */

import { damagedFiles } from './damaged-files.ts'
import type { Ending } from './ending.ts'
import { failingCalls } from './failing-calls.ts'
import { abandon, sweep } from './in-process.ts'
import { killed } from './kill.ts'
import { powerLoss } from './power-loss.ts'
import { simulatedDisk } from './simulated-disk.ts'

export { CannotTryError, type Ending, type Target, type Trial } from './ending.ts'

/** What finds most in the least time comes first. */
export const endings: readonly Ending[] = [
  simulatedDisk,
  powerLoss,
  abandon,
  sweep,
  killed,
  failingCalls,
  damagedFiles,
]
