/** Searches for a violation with one fault mode, using a fixed seed and no shrinking. */
import type { Kind } from '../../conformance/dist/core/adapter.js'
import { faultModes } from '../../conformance/dist/faults/index.js'
import { searchForViolation } from '../../conformance/dist/run/search.js'

export async function find(mode: string, kind: string, adapterUrl: string, seconds: number) {
  const found = faultModes.find(({ name }) => name === mode)
  if (found === undefined) throw new Error(`Unknown fault mode ${mode}`)
  return await searchForViolation(
    found,
    { kind: kind as Kind, adapterUrl },
    { seed: 1, seconds, shrinkSeconds: 0 },
  )
}
