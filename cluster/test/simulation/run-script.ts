import { runWithEdits, type SourceEdit } from '../../support/mutation.ts'

/** Runs `scripts/simulate` on the built package, with `edits` applied in memory. Returns all its output. */
export const runSimulationScript = (
  args: readonly string[],
  edits?: readonly SourceEdit[],
): Promise<string> => runWithEdits('scripts/simulate/main.ts', args, edits)
