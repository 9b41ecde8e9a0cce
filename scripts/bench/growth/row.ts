// What the rows of the part `growth` have in common.
import { join } from 'node:path'
import { type LogStore, openLog, openSharedLog, SharedJournal } from 'holdfast'
import type { SeededRandom } from 'holdfast/internal'
import { openLmdbLog } from 'holdfast/lmdb'

export interface Input {
  /** The value of the dimension that grows. */
  readonly size: number
  /** A directory that does not exist yet. */
  readonly directory: string
  readonly random: SeededRandom
}

/** The work that is measured. It need not close anything, because its process ends. */
export type Work = () => unknown

export interface Row {
  /** The usual size. */
  readonly size: number
  /** The name of the row that does the same work on the default backend. */
  readonly baseline?: string | undefined
  prepare(input: Input): Work | Promise<Work>
}

export type Rows = Record<string, Row>

/** Returns the rows of all variants, each under a name that starts with `subject` and that of its variant. */
export function forEach<Variant>(
  subject: string,
  variants: Record<string, Variant>,
  rowsOf: (variant: Variant) => Rows,
): Rows {
  const [first] = Object.keys(variants)
  const rows: Rows = {}
  for (const [variantName, variant] of Object.entries(variants))
    for (const [name, row] of Object.entries(rowsOf(variant))) {
      const baseline = variantName === first ? undefined : `${subject}, ${first}: ${name}`
      rows[`${subject}, ${variantName}: ${name}`] = { ...row, baseline }
    }
  return rows
}

export type OpenLog = (directory: string) => LogStore

const create = { create: true }

export const backends: Record<string, OpenLog> = {
  journal: (directory) => openLog(join(directory, 'log'), create),
  shared: (directory) => openSharedLog(SharedJournal.open(join(directory, 'log'), create), 'log', create),
  LMDB: (directory) => openLmdbLog(join(directory, 'log'), create),
}

export const times = <T>(count: number, make: (at: number) => T): T[] =>
  Array.from({ length: count }, (_, at) => make(at))

const payload = Buffer.alloc(200, 'holdfast')

/** Returns 100 bytes on average. */
export const drawValue = (random: SeededRandom): Buffer => payload.subarray(0, random.integer(1, 200))

/** Returns distinct keys of one length, in no order. */
export const drawKeys = ({ size, random }: Input): Buffer[] =>
  random.shuffled(times(size, (at) => Buffer.from(`key/${1e8 + at}`)))

/** Appends `size` entries, a hundred in each commit. */
export async function fill(log: LogStore, { size, random }: Input): Promise<void> {
  while (log.nextIndex < size) log.stage([{ kind: 'append', entries: times(100, () => drawValue(random)) }])
  await log.flush()
}
