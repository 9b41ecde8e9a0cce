/** Reproduces a finding from a replay token. */

import { IncompleteError } from '../core/incomplete-error.ts'
import type { TestResult } from '../report/index.ts'
import { Blame } from './blame.ts'
import { matchKnown } from './known-findings.ts'
import { CommandLineError } from './options.ts'
import type { Job } from './plan.ts'
import { type JobOptions, toFindings, toTestResult } from './run.ts'
import { shrinkTrial } from './search.ts'
import { parseToken } from './token.ts'

/** Timing-dependent failures may need several attempts. */
const maxAttempts = 10

/** @throws {CommandLineError} If the token is malformed or names a kind that the store does not support. */
export async function replay(token: string, jobs: readonly Job[], options: JobOptions): Promise<TestResult> {
  const parsed = parseToken(token)
  const job = jobs.find(({ kind, mode }) => kind === parsed?.kind && mode.name === parsed.mode)
  if (job === undefined || parsed === undefined)
    throw new CommandLineError(
      `Invalid replay token "${token}" for this store. Copy the complete token from the report`,
    )
  if (job.needsStrace) throw new IncompleteError(job.obstacle)
  let trial = await job.mode.replay(job, parsed.steps, parsed.faultParams)
  for (let attempts = 1; attempts < maxAttempts * options.effort && trial.violation === undefined; attempts++)
    trial = await job.mode.replay(job, parsed.steps, parsed.faultParams)
  trial = await new Blame(job.mode, job, options.known).check(trial)
  const shrunk = await shrinkTrial(job.mode, job, matchKnown(trial, options.known, job), 0, options.known)
  const result = toTestResult(job, toFindings(job, shrunk, token, options))
  if (trial.violation === undefined && Object.keys(trial.counts).length === 0)
    return {
      ...result,
      outcome: 'incomplete',
      reason: 'the replay reached no fault. Run the tests without --replay',
    }
  return { ...result, reason: trial.violation ? 'reproduced' : 'the finding did not reproduce' }
}
