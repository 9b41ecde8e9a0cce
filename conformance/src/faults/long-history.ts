/** Records the long history once for `power-loss` and `io-errors`, because it costs more than all others. */
import { seeded } from '../core/draw.ts'
import { drawLongHistory } from '../core/draw-steps.ts'
import { newScenario, Recording } from '../recording/recording.ts'
import { usesFreshProcesses } from '../recording/storage-process.ts'
import type { StoreSyscall } from '../recording/store-syscalls.ts'
import type { Target } from '../recording/target.ts'
import { noFault } from './injection.ts'

/** Only one is kept, because a recording can take hundreds of megabytes. */
let latest: { readonly key: string; readonly recording: Promise<Recording> } | undefined

export function recordLongHistory(target: Target, seed: number): Promise<Recording> {
  const { kind, adapterUrl, fileSystem, recorder } = target
  const key = JSON.stringify([kind, adapterUrl, fileSystem, recorder, seed, usesFreshProcesses()])
  const record = async () => {
    const scenario = await newScenario(target, drawLongHistory(seeded(seed)))
    return await Recording.of(scenario, { strace: { ...noFault.strace, delaysSyncs: true }, isLongEnough })
  }
  if (latest?.key !== key) latest = { key, recording: record() }
  return latest.recording
}

/** The history is long in order to reach a compaction, which a store must start before it has written this much. */
const compactionBytes = 2 ** 20
const compactionChances = 16

/**
 * Checks whether the store has written enough to have had `compactionChances` chances to compact, one for
 * each `compactionBytes`. This ends the history early for a store with high write amplification, such as a
 * B-tree. One step counts as at most one chance, because it may only have preallocated a large file.
 */
function isLongEnough(syscalls: readonly StoreSyscall[]): boolean {
  const lastChance = { at: -1, bytesSince: 0 }
  let chances = 0
  for (const { at, written } of syscalls) {
    if (written === undefined || at === lastChance.at) continue
    lastChance.bytesSince += written.to - written.from
    if (lastChance.bytesSince < compactionBytes) continue
    Object.assign(lastChance, { at, bytesSince: 0 })
    chances += 1
  }
  return chances >= compactionChances
}
