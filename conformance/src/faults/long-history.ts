/** Records the long history once for `power-loss` and `io-errors`, because it costs more than all others. */
import { seeded } from '../core/draw.ts'
import { drawLongHistory } from './draw-steps.ts'
import type { Target } from './fault-mode.ts'
import { noFault } from './injection.ts'
import { newScenario, Recording } from './recording.ts'

/** Only one is kept, because a recording can take hundreds of megabytes. */
let latest: { readonly key: string; readonly recording: Promise<Recording> } | undefined

export function recordLongHistory(target: Target, seed: number): Promise<Recording> {
  const key = JSON.stringify([target.kind, target.adapterUrl, target.fileSystem, target.recorder, seed])
  const record = async () =>
    await Recording.of(await newScenario(target, drawLongHistory(seeded(seed))), {
      ...noFault,
      delaysSyncs: true,
    })
  if (latest?.key !== key) latest = { key, recording: record() }
  return latest.recording
}
