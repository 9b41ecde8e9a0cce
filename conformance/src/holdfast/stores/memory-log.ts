/** Adapter for the in-memory log. Each directory maps to a simulated disk, so commits survive reopening. */

import { MemoryLog } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import type { Adapter } from '../../core/adapter.ts'
import { logAdapter } from '../subjects/index.ts'
import type { OpenLog } from '../subjects/log.ts'

const disks = new Map<string, SimulatedDisk>()

export const open: OpenLog = (directory, options) => {
  const disk = disks.get(directory) ?? new SimulatedDisk()
  disks.set(directory, disk)
  return new MemoryLog({ ...options, disk })
}

const adapter: Adapter = { ...logAdapter('memory-log', open), survivesProcess: false }
export default adapter
