/** Kills the store's process with SIGKILL. A new process recovers the store and continues the history. */
import { join } from 'node:path'
import { loadSubject } from '../core/adapter.ts'
import { type StepChoices, seeded } from '../core/draw.ts'
import { formatEvents } from '../core/format-events.ts'
import { type Event, Oracle } from '../core/oracle.ts'
import { choicesForAction } from '../core/run.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { loadDisk, storeName } from '../trace/disk-image.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { drawSteps } from './draw-steps.ts'
import type { FaultMode, Target, Trial } from './fault-mode.ts'
import { childProcessSkipReason, runInChild, StorageProcess, toExitEvent } from './storage-process.ts'
import { describeSymptom } from './symptoms.ts'

const killsPerHistory = { atFailpoints: 1, afterCalls: 2 }
/** Histories are long because calls are much cheaper than starting a process. */
const maxSteps = 30

/**
 * Runs a history whose crashes kill the child process.
 *
 * @param killAt A step during which the parent also sends SIGKILL. The exact crash point depends on timing.
 */
async function runWithKills(target: Target, steps: readonly StepChoices[], killAt?: number): Promise<Trial> {
  const oracle = new Oracle(await loadSubject(target.kind, target.adapterUrl))
  let nextStep = 0
  let kills = 0
  const disk = await withScratchDirectory(async (root) => {
    for (let isFinished = false; !isFinished && oracle.violation === undefined; ) {
      const process = StorageProcess.acquire(target)
      // Start the replacement process in advance.
      StorageProcess.acquire(target).release()
      let isKilled = false
      const onEvent = (event: Event): void => {
        if (oracle.violation === undefined) oracle.record(event)
        if (event.kind !== 'started') return
        nextStep = event.at + 1
        isKilled ||= event.at === killAt
        if (isKilled) process.kill()
      }
      const request = {
        start: oracle.state,
        from: nextStep,
        steps: steps.slice(nextStep),
        killsOnCrash: true,
      }
      if (
        (await process.run({ ...request, directory: join(root, storeName) }, onEvent)) !== undefined &&
        !isKilled
      ) {
        process.release()
        // Continue with another run if any steps remain.
        isFinished = nextStep === steps.length
        continue
      }
      const exit = await process.exited
      if (exit.cause !== 'kill') oracle.record(toExitEvent(exit))
      kills += 1
    }
    return oracle.violation && loadDisk(root)
  })
  return {
    violation: oracle.violation,
    steps,
    faultParams: killAt === undefined ? [] : [killAt],
    trace: formatEvents(oracle.events),
    disk,
    // A failpoint's fault is part of its step, so a control would repeat it.
    events: steps.some(([fault]) => fault) ? undefined : oracle.events,
    cause: oracle.violation && `${describeSymptom(oracle.violation)} after a kill`,
    bug: oracle.violation && describeSymptom(oracle.violation),
    isBeforeData: oracle.acknowledged === 0,
    counts: { kills, 'acknowledged writes': oracle.acknowledged },
  }
}

/** Adds kills to a history, both at failpoints (if the store has any) and immediately after calls. */
async function addKills(
  target: Target,
  steps: readonly StepChoices[],
  sampler: CoverageSampler,
): Promise<readonly StepChoices[]> {
  const { oracle, hits } = await runInChild(target, steps)
  const signatures = oracle.events
    .filter((event) => event.kind === 'started')
    .map(({ action }) => callSignature(JSON.stringify(action.call ?? action.kind)))
  const atFailpoints = hits.flatMap((count, at) =>
    Array.from({ length: count }, (_, hit) => [`${hit} ${signatures[at]}`, { at, hit }] as const),
  )
  const faults = new Map(
    sampler
      .choose(new Map(atFailpoints), killsPerHistory.atFailpoints)
      .map(({ at, hit }) => [at, 1 + 3 * hit]),
  )
  const afterCalls = new Map(signatures.map((signature, at) => [`after ${signature}`, at]))
  const last = new Set(sampler.choose(afterCalls, killsPerHistory.afterCalls))
  return steps
    .slice(0, Math.max(...faults.keys(), ...last) + 1)
    .flatMap((step, at) => [
      [faults.get(at) ?? 0, ...step.slice(1)],
      ...(last.has(at) ? [choicesForAction('crash')] : []),
    ])
}

/** Reduces a serialized call to the kinds of operation it contains, ignoring their arguments. */
function callSignature(call: string): string {
  return [...new Set(call.match(/"kind":"\w+"/g) ?? [call])].join()
}

export const killMode: FaultMode = {
  name: 'kill',
  requiredCounts: ['kills', 'acknowledged writes'],
  shrinkAttempts: 12,
  skipReason: childProcessSkipReason,
  async *trials(target, seed, effort) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const sampler = new CoverageSampler()
    const draw = seeded(seed)
    for (let at = 0; at < 4 * effort; at++) {
      const steps = drawSteps(subject, { seed: seed + at, length: maxSteps })
      if (at % 4 === 3) yield await runWithKills(target, steps, draw(steps.length))
      else yield await runWithKills(target, await addKills(target, steps, sampler))
    }
  },
  replay: (target, steps, [killAt]) => runWithKills(target, steps, killAt),
}
