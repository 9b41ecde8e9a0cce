/**
 * Fault modes in which the store's process survives. `in-process` simulates crashes between calls.
 * `failpoints` also injects a crash or an error at every failpoint hit.
 */
import { join } from 'node:path'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { type StepChoices, seeded, withoutFault } from '../core/draw.ts'
import { drawHistory, drawLongHistory, drawSteps } from '../core/draw-steps.ts'
import { asJob } from '../core/parallel.ts'
import {
  choicesForAction,
  drawScript,
  listFaultChoices,
  Run,
  type RunResult,
  replayScript,
  type Script,
} from '../core/run.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import type { AnySubject } from '../core/subject.ts'
import { toTraceSteps } from '../core/trace-steps.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import { runInChild, usesFreshProcesses } from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import { loadDisk } from '../trace/disk-image.ts'
import type { FaultMode, Trial } from './fault-mode.ts'

/** Runs a script against a new store in a temporary directory. */
export const runInProcess = (
  subject: AnySubject,
  script: Script,
  readsRarely = false,
): Promise<RunResult & Verdict> =>
  asJob(() =>
    withScratchDirectory(async (root) => {
      const result = await new Run(subject, join(root, 'store'), { readsRarely }).execute(script)
      return { ...result, disk: result.violation && loadDisk(root) }
    }),
  )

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

const toTrial = (result: RunResult, faultParams: readonly number[] = []): Trial => ({
  ...result,
  faultParams,
  counts: { histories: 1, 'acknowledged writes': result.acknowledged },
})

const needsChild = async ({ adapterUrl }: Target): Promise<boolean> =>
  usesFreshProcesses() || (await loadAdapter(adapterUrl)).needsIsolation === true

/** A fault parameter of 1 omits the full reads between calls, which would reset the store's caches. */
const replay: FaultMode['replay'] = async (target, steps, faultParams) => {
  const readsRarely = faultParams[0] === 1
  if (await needsChild(target)) {
    const { oracle, hits, disk } = await runInChild(target, steps, readsRarely)
    const { violation, events, acknowledged } = oracle
    const executed = steps.slice(0, events.filter(({ kind }) => kind === 'started').length)
    const result = { violation, steps: executed, trace: toTraceSteps(events), hits, acknowledged }
    return { ...toTrial(result, faultParams), disk }
  }
  const subject = await loadSubject(target.kind, target.adapterUrl)
  return toTrial(await runInProcess(subject, replayScript(subject, steps), readsRarely), faultParams)
}

/** The work at an effort of 1. */
const work = { pairsOfHistories: 11, failpointHistories: 80 }

const shared = {
  requiredCounts: ['acknowledged writes'],
  shrinkAttempts: 150,
  replay,
}

export const inProcessMode: FaultMode = {
  ...shared,
  name: 'in-process',
  plan: { counter: 'histories', checks: 2 * work.pairsOfHistories + 1 },
  skipReason: async () => undefined,
  async *trials(target, seed, effort) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const isInChild = await needsChild(target)
    const draw = seeded(seed)
    for (let at = 0; at < work.pairsOfHistories * effort; at++) {
      if (isInChild) yield await replay(target, drawSteps(subject, { seed: seed + at, length: 30 }), [])
      else yield toTrial(await runRandomHistory(subject, seed + at, 30))
      yield await replay(target, [...drawHistory(subject, draw, at).steps, choicesForAction('reopen')], [1])
    }
    for (let at = 0; at < Math.round(effort); at++) yield await replay(target, drawLongHistory(draw), [1])
  },
}

export const failpointsMode: FaultMode = {
  ...shared,
  name: 'failpoints',
  plan: { counter: 'histories', checks: work.failpointHistories },
  async skipReason({ kind, adapterUrl }) {
    const reason = 'the store has no failpoints'
    if ((await loadAdapter(adapterUrl)).needsIsolation) return reason
    const { hits } = await runRandomHistory(await loadSubject(kind, adapterUrl), 1, 8)
    return hits.some((count) => count > 0) ? undefined : reason
  },
  async *trials({ kind, adapterUrl }, seed, effort) {
    const subject = await loadSubject(kind, adapterUrl)
    let remaining = work.failpointHistories * effort
    for (let at = 0; ; at++)
      for await (const result of sweepFailpoints(subject, seed + at, 16)) {
        if (remaining-- <= 0) return
        yield toTrial(result)
      }
  },
}
