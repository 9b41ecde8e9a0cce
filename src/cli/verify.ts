/** `holdfast verify`. */
import { join } from 'node:path'
import { Path } from '../base/files/index.ts'
import { CorruptionError } from '../base/index.ts'
import { exitCodeForChecks, type StoreCheck, verifyStores } from './check-stores.ts'
import type { ExitCode } from './exit-codes.ts'
import { formatPosition, toJson } from './format.ts'
import type { InspectOptions } from './inspect.ts'
import { writeJson, writeLines } from './output.ts'
import { withProgress } from './progress.ts'

const missingAdvice = {
  log: "the node's log is missing: check that its volume is mounted",
  state: 'restore the state or snapshot, or pass --external-state if the application manages its own state',
  owner:
    'no log uses this store. Move it back into place, or out of this directory if it is no longer needed',
  extension: 'the log has records that this command cannot check. Run "holdfast-cluster verify" instead',
}

export async function verify(
  directory: string,
  { log, json, extension, externalState }: InspectOptions & { readonly externalState?: boolean | undefined },
): Promise<ExitCode> {
  const found = await withProgress((progress) =>
    verifyStores(new Path(directory), { progress, log, extension, hasExternalState: externalState }),
  )
  const checks = found.map((check) => ({ ...check, directory: join(directory, check.directory) }))
  if (json) await writeJson({ directory, stores: toJson(checks) })
  else await writeLines(checks.flatMap(render))
  return exitCodeForChecks(checks)
}

function render({
  directory,
  log,
  kind,
  unit,
  items,
  errors,
  position,
  discardedTail: tail,
  warnings,
  missing,
}: StoreCheck): string[] {
  const name = `${directory}${log === undefined ? '' : `, log ${JSON.stringify(log)}`}: ${kind}`
  return [
    errors.length === 0
      ? `${missing ? '?   ' : 'ok  '} ${name}: ${items} ${unit}, no corruption`
      : `fail ${name}: ${items} readable ${unit}; errors: ${errors.length}`,
    ...(position ? [`     ${formatPosition(position)}`] : []),
    ...errors.map((error) => `     ${error instanceof CorruptionError ? error.detail : error.message}`),
    ...new Set(
      errors.flatMap((error) => (error instanceof CorruptionError ? `     advice: ${error.advice}` : [])),
    ),
    ...warnings.map((warning) => `     warning: ${warning}`),
    ...(missing ? [`     inconclusive: ${missingAdvice[missing]}`] : []),
    ...(tail
      ? [
          `     torn write: recovery will discard ${tail.bytes} bytes after offset ${tail.offset} of ${tail.file}`,
        ]
      : []),
  ]
}
