/** Damages the data file of small logs. Each damage must be harmless, refused as corruption, or a crash. */
import { once } from 'node:events'
import { cpSync, readFileSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { expect } from 'vitest'
import type { LogOp } from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, openLmdbLogIn } from '../../../src/api/lmdb.ts'
import { prepareProgram } from '../../support/program.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import type { Damage, Job } from './damage-worker.ts'
import { pageSizeOf } from './page-size.ts'

export interface Subject {
  /** The number of logs. Only the first and the last are written again, and checked. */
  readonly logs: number
  /** The commits of those two. Each log also puts its name into every value. */
  readonly commits: readonly (readonly LogOp[])[]
  readonly ending: 'close' | 'kill'
}

const vote = (id: number): LogOp => ({ kind: 'setMeta', key: 'vote', value: Buffer.from(`voted for ${id}`) })
const replace = (entry: string): LogOp => ({ kind: 'replaceSuffix', from: 0, entries: [Buffer.from(entry)] })

/** The bounds of the log stay the same, so they do not reveal an earlier state. */
export const subjects = {
  'a closed log': {
    logs: 1,
    commits: [1, 2].map((id) => [replace(`entry ${id}`), vote(id)]),
    ending: 'close',
  },
  'a log with only a vote, after a kill': {
    logs: 1,
    commits: [1, 2, 3].map((id) => [vote(id)]),
    ending: 'kill',
  },
  'a log whose last commit replaced an entry, after a kill': {
    logs: 1,
    commits: [[vote(1)], [vote(2)], [replace('old')], [replace('new')]],
    ending: 'kill',
  },
} satisfies Record<string, Subject>

function personalize(op: LogOp, name: string): LogOp {
  const mark = (value: Uint8Array) => Buffer.concat([value, Buffer.from(name.slice(-3))])
  if (op.kind === 'setMeta') return { ...op, value: mark(op.value) }
  return 'entries' in op ? { ...op, entries: op.entries.map(mark) } : op
}

async function create({ logs, commits, ending }: Subject): Promise<Pick<Job, 'original' | 'names'>> {
  const [directory, original] = [fastDirectory(), fastDirectory()]
  using environment = LmdbEnvironment.open(directory, { create: true })
  const all = Array.from({ length: logs }, (_, at) =>
    openLmdbLogIn(environment, `group-${100 + at}`, { create: true }),
  )
  const written = all.filter((_, at) => at === 0 || at === logs - 1)
  for (const ops of commits)
    await Promise.all(written.map((log) => log.write(ops.map((op) => personalize(op, log.name)))))
  const { usedBytes } = environment.stats()
  if (ending === 'close') environment.close()
  cpSync(directory, original, { recursive: true })
  truncateSync(join(original, 'data.mdb'), usedBytes)
  return { original, names: written.map(({ name }) => name.replace(/.*#/, '')) }
}

/** A damaged number could make the worker fill the disk, or in a tmpfs all memory. */
const underFileSizeLimit = ['bash', '-c', 'ulimit -f 262144; exec "$@"', 'bash']

/** @param select Returns the damages to try, each on a copy of `file`. */
export async function expectNoWrongAnswer(
  subject: Subject,
  select: (file: Buffer) => Damage[],
): Promise<void> {
  const program = await prepareProgram(['test/storage/lmdb/damage-worker.ts'])
  const job = { ...(await create(subject)), scratch: fastDirectory() }
  const damages = select(readFileSync(join(job.original, 'data.mdb')))
  const outcomes: string[] = []
  while (outcomes.length < damages.length) {
    const worker = program.spawn([], process.platform === 'win32' ? [] : underFileSizeLimit)
    const closed = once(worker, 'close')
    worker.stderr?.resume()
    worker.stdin?.end(JSON.stringify({ ...job, damages: damages.slice(outcomes.length) } satisfies Job))
    for await (const line of createInterface({ input: worker.stdio[3] as Readable }))
      outcomes.push(JSON.parse(line))
    const [code, signal] = await closed
    if (code !== 0) outcomes.push(signal === null ? `wrong exit code ${code}` : 'crash')
  }
  const wrong = outcomes.flatMap((outcome, at) =>
    outcome.startsWith('wrong') ? [{ ...damages[at], outcome }] : [],
  )
  expect(wrong.slice(0, 20)).toEqual([])
  expect(outcomes).toEqual(expect.arrayContaining(['harmless', 'refused']))
}

/** Returns whether `offset` is in the root page of the root database, as the newer meta page names it. */
export function isInRootPage(file: Buffer, offset: number): boolean {
  const pageSize = pageSizeOf(file)
  const newer = file.readBigUInt64LE(152) > file.readBigUInt64LE(pageSize + 152) ? 0 : pageSize
  return Math.floor(offset / pageSize) === Number(file.readBigUInt64LE(newer + 136))
}

/** Returns a flip of each bit that `isSelected` accepts. */
export function flips(file: Buffer, isSelected: (offset: number, bit: number) => boolean): Damage[] {
  const bits = Array.from({ length: 8 * file.length }, (_, bit) => bit)
  return bits
    .filter((bit) => isSelected(bit >> 3, bit & 7))
    .map((bit) => ({ bit, isInRootPage: isInRootPage(file, bit >> 3) }))
}
