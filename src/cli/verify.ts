/** `holdfast verify`. */
import { join } from 'node:path'
import { Path } from '../files/index.ts'
import { type StoreCheck, verifyStores } from './check-stores.ts'
import { autoDecode } from './decoder.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { toJson } from './format.ts'
import type { InspectOptions } from './inspect.ts'
import { withProgress } from './progress.ts'
import { writeLines } from './write-lines.ts'

export async function verify(directory: string, { log, json }: InspectOptions): Promise<ExitCode> {
  const found = await withProgress((progress) => verifyStores(new Path(directory), progress, log))
  const checks = found.map((check) => ({ ...check, directory: join(directory, check.directory) }))
  await writeLines(
    json
      ? [JSON.stringify({ directory, stores: toJson(checks, autoDecode) }, undefined, 2)]
      : checks.flatMap(render),
  )
  return checks.some(({ errors }) => errors.length > 0) ? exitCodes.checkFailed : exitCodes.success
}

function render({
  directory,
  log,
  kind,
  unit,
  items,
  errors,
  discardedTail: tail,
  warnings,
}: StoreCheck): string[] {
  const name = `${directory}${log === undefined ? '' : `, log "${log}"`}: ${kind}`
  return [
    errors.length === 0
      ? `ok   ${name}: ${items} ${unit}, no corruption`
      : `fail ${name}: ${items} readable ${unit}; errors: ${errors.length}`,
    ...errors.map(({ message }) => `     ${message}`),
    ...warnings.map((warning) => `     warning: ${warning}`),
    ...(tail
      ? [
          `     torn write: recovery will discard ${tail.bytes} bytes after offset ${tail.offset} of ${tail.file}`,
        ]
      : []),
  ]
}
