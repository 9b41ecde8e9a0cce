/** Diagnoses a crash whose outcomes a test decides, so that no store has to run. */
import type { DiskChange, Survivors } from 'holdfast/internal/disk'
import type { Crash } from '../../src/diagnosis/crash.ts'
import { diagnose } from '../../src/diagnosis/diagnose.ts'

/** By default, the store has acknowledged data, survives every kill and has no routine files. */
export const diagnoseScripted = (
  crash: Pick<Crash, 'point' | 'check'> & Partial<Crash>,
  survivors: Survivors,
) =>
  diagnose(
    {
      hasData: true,
      survivesKill: async () => true,
      findRoutineFiles: async () => () => false,
      findFrames: async () => [],
      ...crash,
    },
    survivors,
  )

export const keptWhole = (changes: readonly DiskChange[]): Survivors =>
  new Map(changes.map(({ number }) => [number, 'whole']))
