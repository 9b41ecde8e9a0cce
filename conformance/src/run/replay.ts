/** Reproduces a failure from a replay token or case ID. */
import { cases } from '../cases/index.ts'
import type { Target } from '../faults/index.ts'
import { faultModes } from '../faults/index.ts'
import type { TestResult } from '../report/index.ts'
import { CommandLineError } from './options.ts'
import { runCase, toTestResult } from './run.ts'
import { parseToken } from './token.ts'

/** Timing-dependent failures may need several attempts. */
const maxAttempts = 10

/** @throws {CommandLineError} If the token is malformed or names a kind that the store does not support. */
export async function replay(
  token: string,
  targets: readonly Target[],
  replayCommand: (token: string) => string,
): Promise<TestResult> {
  const namedCase = cases.find(({ id }) => id === token)
  const parsed = parseToken(token)
  const mode = faultModes.find(({ name }) => name === parsed?.mode)
  const target = targets.find(({ kind }) => kind === (namedCase ?? parsed)?.kind)
  if (target !== undefined && namedCase !== undefined) return await runCase(namedCase, target, replayCommand)
  if (target === undefined || parsed === undefined || mode === undefined)
    throw new CommandLineError(
      `Invalid replay token "${token}" for this store. Copy the complete token from the report`,
    )
  let trial = await mode.replay(target, parsed.steps, parsed.faultParams)
  for (let attempts = 1; attempts < maxAttempts && trial.violation === undefined; attempts++)
    trial = await mode.replay(target, parsed.steps, parsed.faultParams)
  return await toTestResult(`${mode.name} ${target.kind}`, target, { trial, replay: replayCommand(token) })
}
