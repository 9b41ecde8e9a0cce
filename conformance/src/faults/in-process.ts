/**
 * Fault modes that need no child process. `in-process` simulates crashes between calls. `failpoints` also
 * injects a crash or an error at every failpoint hit.
 */
import { join } from 'node:path'
import { loadSubject } from '../core/adapter.ts'
import { type StepChoices, seeded, withoutFault } from '../core/draw.ts'
import { drawScript, listFaultChoices, Run, type RunResult, replayScript, type Script } from '../core/run.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import type { AnySubject } from '../core/subject.ts'
import type { FaultMode, Trial } from './fault-mode.ts'

/** Runs a script against a new store in a temporary directory. */
export const runInProcess = (subject: AnySubject, script: Script): Promise<RunResult> =>
  withScratchDirectory((directory) => new Run(subject, join(directory, 'store')).execute(script))

function runRandomHistory(subject: AnySubject, seed: number, length: number): Promise<RunResult> {
  const source = seeded(seed)
  return runInProcess(
    subject,
    drawScript(subject, (at) => (at < length ? withoutFault(source) : undefined)),
  )
}

const replayHistory = (subject: AnySubject, steps: readonly StepChoices[]): Promise<RunResult> =>
  runInProcess(subject, replayScript(subject, steps))

/**
 * Runs a history without failpoint faults, then once for each fault at each hit. Every run continues past its
 * fault, to check that the store remains usable.
 */
async function* sweepFailpoints(
  subject: AnySubject,
  seed: number,
  length: number,
): AsyncGenerator<RunResult> {
  const baseline = await runRandomHistory(subject, seed, length)
  yield baseline
  for (const [at, hits] of baseline.hits.entries())
    for (const fault of listFaultChoices(hits))
      yield await replayHistory(subject, withFault(baseline.steps, at, fault))
}

function withFault(steps: readonly StepChoices[], at: number, fault: number): StepChoices[] {
  return steps.with(at, [fault, ...(steps[at] ?? []).slice(1)])
}

const toTrial = ({ violation, steps, trace }: RunResult): Trial => ({
  ...{ violation, steps, trace, faultParams: [] },
  counts: { steps: steps.length },
})

const shared: Pick<FaultMode, 'skipReason' | 'replay'> = {
  skipReason: async () => undefined,
  replay: async ({ kind, adapterUrl }, steps) =>
    toTrial(await replayHistory(await loadSubject(kind, adapterUrl), steps)),
}

export const inProcessMode: FaultMode = {
  ...shared,
  name: 'in-process',
  async *trials({ kind, adapterUrl }, seed, signal) {
    const subject = await loadSubject(kind, adapterUrl)
    for (let at = 0; !signal.aborted; at++) yield toTrial(await runRandomHistory(subject, seed + at, 30))
  },
}

export const failpointsMode: FaultMode = {
  ...shared,
  name: 'failpoints',
  async skipReason({ kind, adapterUrl }) {
    const { hits } = await runRandomHistory(await loadSubject(kind, adapterUrl), 1, 8)
    return hits.some((count) => count > 0) ? undefined : 'the store has no failpoints'
  },
  async *trials({ kind, adapterUrl }, seed, signal) {
    const subject = await loadSubject(kind, adapterUrl)
    for (let at = 0; !signal.aborted; at++)
      for await (const result of sweepFailpoints(subject, seed + at, 16)) {
        if (signal.aborted) return
        yield toTrial(result)
      }
  },
}
