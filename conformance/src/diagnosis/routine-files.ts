/**
 * Finds the files that some kind of call nearly always changes. The IDs of findings depend on the answer (see
 * `placesOf`), so it comes from one fixed history without faults, and never from the history that shows a bug.
 */
import { loadSubject } from '../core/adapter.ts'
import { drawSteps } from '../core/draw-steps.ts'
import { isOpening } from '../recording/phases.ts'
import { newScenario, Recording } from '../recording/recording.ts'
import { usesFreshProcesses } from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import type { RoutineFiles } from './crash.ts'

/** The share of the calls of one kind that must change a file. */
const routineShare = 0.8

const results = new Map<string, Promise<RoutineFiles>>()

/** Records the history at its first use, so a store without findings does not pay for it. */
export function findRoutineFiles(target: Target): Promise<RoutineFiles> {
  const key = JSON.stringify([target.kind, target.adapterUrl, target.recorder, usesFreshProcesses()])
  const result = results.get(key) ?? survey(target)
  results.set(key, result)
  return result
}

async function survey(target: Target): Promise<RoutineFiles> {
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const steps = drawSteps(subject, { seed: 1, length: 100, without: ['crash', 'reopen'] })
  const { points, roles } = (await Recording.attempt(await newScenario(target, steps))).recorder
  const calls: { readonly phase: string; readonly changed: Set<string>; readonly named: Set<string> }[] = []
  for (const { kind, phase, path } of points.at(-1)?.marks() ?? []) {
    if (kind === 'call') calls.push({ phase, changed: new Set(), named: new Set() })
    if (path === undefined) continue
    calls.at(-1)?.changed.add(roles.ofPath(path))
    if (kind === 'directory') calls.at(-1)?.named.add(roles.ofPath(path))
  }
  const kinds = [...Map.groupBy(calls, ({ phase }) => phase)].filter(([phase]) => !isOpening(phase))
  return (role, isName) =>
    kinds.some(
      ([, all]) =>
        all.filter((call) => (isName ? call.named : call.changed).has(role)).length >
        routineShare * all.length,
    )
}
