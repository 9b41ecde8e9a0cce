import { runWithEdits, type SourceEdit } from '../../../test/support/mutation.ts'

/** Runs `cluster/scripts/simulate` on the built package, with `edits` applied in memory. Returns all its output. */
export const runSimulationScript = (
  args: readonly string[],
  edits?: readonly SourceEdit[],
): Promise<string> => runWithEdits('cluster/scripts/simulate/main.ts', args, edits)
