/** Looks for a finding in the storage of an adapter, by one ending. */
import type { Kind } from '../../conformance/dist/core/adapter.js'
import { endings } from '../../conformance/dist/faults/index.js'
import { tryEnding } from '../../conformance/dist/run/try-ending.js'

export async function find(ending: string, kind: string, adapterUrl: string, seconds: number) {
  const found = endings.find(({ name }) => name === ending)
  if (found === undefined) throw new Error(`There is no ending ${ending}`)
  return await tryEnding(found, { kind: kind as Kind, adapterUrl }, { seed: 1, seconds, shrinkSeconds: 0 })
}
