/** Registry of fault modes. To add one, create a file in this folder and list it here. */

import { corruptionMode } from './corruption.ts'
import type { FaultMode } from './fault-mode.ts'
import { failpointsMode, inProcessMode } from './in-process.ts'
import { powerLossMode } from './power-loss.ts'
import { simulatedDiskMode } from './simulated-disk.ts'
import { ioErrorsMode } from './syscall-faults.ts'

export type { Target } from '../recording/target.ts'
export type { FaultMode, Trial } from './fault-mode.ts'

/** All fault modes, starting with those that find bugs fastest. */
export const faultModes: readonly FaultMode[] = [
  simulatedDiskMode,
  powerLossMode,
  ioErrorsMode,
  inProcessMode,
  failpointsMode,
  corruptionMode,
]
