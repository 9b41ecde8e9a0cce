/** `holdfast verify`. */
import { join } from 'node:path'
import { Path } from '../files/index.ts'
import { type StoreCheck, verifyStores } from './check-stores.ts'
import { guess } from './decoder.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import type { LookOptions } from './inspect.ts'
import { withProgress } from './progress.ts'
import { asJson } from './show.ts'
import { writeLines } from './write-lines.ts'

export async function verify(directory: string, { log, json }: LookOptions): Promise<ExitCode> {
  const found = await withProgress((progress) => verifyStores(new Path(directory), progress, log))
  const checks = found.map((check) => ({ ...check, directory: join(directory, check.directory) }))
  await writeLines(
    json
      ? [JSON.stringify({ directory, stores: asJson(checks, guess) }, undefined, 2)]
      : checks.flatMap(render),
  )
  return checks.some(({ defects }) => defects.length > 0) ? exitCodes.bad : exitCodes.fine
}

function render({
  directory,
  log,
  kind,
  unit,
  items,
  defects,
  discardedTail: tail,
  warnings,
}: StoreCheck): string[] {
  const name = `${directory}${log === undefined ? '' : `, log "${log}"`}: ${kind}`
  return [
    defects.length === 0
      ? `ok   ${name}: ${items} ${unit}, no damage`
      : `bad  ${name}: ${items} ${unit} can be read; defects: ${defects.length}`,
    ...defects.map(({ message }) => `     ${message}`),
    ...warnings.map((warning) => `     warning: ${warning}`),
    ...(tail
      ? [
          `     torn write: recovery will discard ${tail.bytes} bytes after offset ${tail.offset} of ${tail.file}`,
        ]
      : []),
  ]
}
