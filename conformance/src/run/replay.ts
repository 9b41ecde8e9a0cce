/** One failure again, by its token. */
import { cases } from '../cases/index.ts'
import type { Target } from '../faults/index.ts'
import { endings } from '../faults/index.ts'
import type { Row } from '../report/index.ts'
import { UsageError } from './options.ts'
import { rowOfCase, rowOfTrial } from './run.ts'
import { parseToken } from './token.ts'

/** What depends on the clock does not fail each time. */
const triesMax = 10

/** @throws {UsageError} it is no token, or one of another kind of storage */
export async function replay(
  token: string,
  targets: readonly Target[],
  replayCommand: (token: string) => string,
): Promise<Row> {
  const named = cases.find(({ id }) => id === token)
  const parsed = parseToken(token)
  const ending = endings.find(({ name }) => name === parsed?.ending)
  const target = targets.find(({ kind }) => kind === (named ?? parsed)?.kind)
  if (target !== undefined && named !== undefined) return await rowOfCase(named, target, replayCommand)
  if (target === undefined || parsed === undefined || ending === undefined)
    throw new UsageError(`"${token}" is no token of this storage: copy the whole of it from the report`)
  let trial = await ending.again(target, parsed.steps, parsed.end)
  for (let tries = 1; tries < triesMax && trial.finding === undefined; tries++)
    trial = await ending.again(target, parsed.steps, parsed.end)
  return await rowOfTrial(`${ending.name} ${target.kind}`, target, { trial, replay: replayCommand(token) })
}
