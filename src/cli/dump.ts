/** `holdfast dump`: what a store holds, one item a line. */

import { Path } from '../files/index.ts'
import { loadDecoder } from './decoder.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import type { LookOptions } from './inspect.ts'
import { noProgress } from './progress.ts'
import { asJson, inWords } from './show.ts'
import { findStores } from './stores/find-stores.ts'
import { type IndexRange, isDefect } from './stores/store.ts'
import { UsageError } from './usage-error.ts'
import { writeLines } from './write-lines.ts'

/** Exit code 1 when something cannot be read; the rest is shown. @throws {UsageError} no store is there, or several */
export async function dump(directory: string, options: LookOptions & IndexRange): Promise<ExitCode> {
  const { log, json, from, to } = options
  const decode = await loadDecoder(options.decode)
  const { places } = await findStores(new Path(directory), log)
  const here = places.filter((place) => place.relativePath === '.')
  const [place, other] = here.length > 0 ? here : places
  if (place === undefined || other !== undefined) {
    const names = places.map((one) => (one.log === undefined ? one.directory : `--log ${one.log}`))
    throw new UsageError(`Several stores are in ${directory}; choose one: ${names.join(', ')}`)
  }
  const store = await place.open()
  let hasDefects = false
  const show = (item: unknown): string => {
    if (isDefect(item)) hasDefects = true
    const shown = asJson(item, decode)
    return json ? JSON.stringify(shown) : inWords(shown, '  ')
  }
  const lines = async function* (): AsyncIterable<string> {
    const range = from === undefined && to === undefined ? undefined : { from, to }
    for await (const item of store.items(noProgress, range)) yield show(item)
    yield* store.damage.map(show)
  }
  await writeLines(lines())
  store.close()
  if (!hasDefects) return exitCodes.fine
  process.stderr.write('holdfast: not everything can be read; "holdfast verify" says what is wrong\n')
  return exitCodes.bad
}
