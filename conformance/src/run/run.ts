/** Tries every case and every ending on every kind of storage that an adapter has, in the time that is given. */
import { type Case, cases, hasPort } from '../cases/index.ts'
import { loadAdapter } from '../core/adapter.ts'
import type { Ending, Target, Trial } from '../faults/index.ts'
import type { Row } from '../report/index.ts'
import { formatToken } from './token.ts'
import { tryEnding } from './try-ending.ts'

export interface RowOptions {
  /** An integer from 0 to 2^32 - 1. The same seed tries the same histories. */
  readonly seed: number
  /** The command that runs a token again. */
  readonly replayCommand: (token: string) => string
  /** Told what has failed, some seconds before its row is there. */
  readonly onFound?: ((id: string) => void) | undefined
}

export interface RunOptions extends RowOptions {
  /** For all of it. What is found is made short in addition. */
  readonly seconds: number
  /** Told as soon as there is one. */
  readonly onRow: (row: Row) => void
}

/** An ending to try on one kind of storage. */
export interface Job extends Target {
  readonly ending: Ending
}

/** So much is tried at the same time: much of it waits for disks and for processes that start. */
const lanes = 2
const shrinkSeconds = 15

/** What there is to try on the adapters at these URLs, `kinds` alone if they are given. */
export async function targetsOf(
  adapterUrls: readonly string[],
  kinds?: readonly string[],
): Promise<Target[]> {
  const adapters = await Promise.all(adapterUrls.map(loadAdapter))
  return adapters
    .flatMap(({ subjects }, at) =>
      Object.keys(subjects).map((kind) => ({ kind, adapterUrl: adapterUrls[at] }) as Target),
    )
    .filter(({ kind }) => kinds?.includes(kind) ?? true)
}

export async function run(
  targets: readonly Target[],
  endings: readonly Ending[],
  options: RunOptions,
): Promise<void> {
  // What finds most in the least time comes first, on all kinds.
  const jobs = endings.flatMap((ending) => targets.map((target): Job => ({ ...target, ending })))
  const endsAt = performance.now() + options.seconds * 1000
  const work = async (): Promise<void> => {
    for (let job = jobs.shift(); job !== undefined; job = jobs.shift()) {
      // What others did not use is for those that are left.
      const left = (endsAt - performance.now()) / 1000
      const own = lanes * (job.ending.weight ?? 1)
      const total = jobs.reduce((sum, { ending }) => sum + (ending.weight ?? 1), own)
      options.onRow(await rowOf(job, options, Math.max(1, (left * own) / total)))
    }
  }
  await Promise.all(Array.from({ length: lanes }, work))
}

/** The named cases: of Holdfast's own storage, and of stores that are made for its port. */
export async function runCases(
  targets: readonly Target[],
  { replayCommand, onRow }: RunOptions,
): Promise<void> {
  for (const target of targets)
    if (await hasPort(target.adapterUrl))
      for (const one of cases.filter(({ kind }) => kind === target.kind))
        onRow(await rowOfCase(one, target, replayCommand))
}

export async function rowOfCase(
  one: Case,
  target: Target,
  replayCommand: RowOptions['replayCommand'],
): Promise<Row> {
  const startedAt = performance.now()
  const trial = await one.try(target.adapterUrl)
  return await rowOfTrial(one.id, target, { trial, startedAt, replay: replayCommand(one.id), rule: one.rule })
}

export async function rowOf(
  job: Job,
  { seed, replayCommand, onFound }: RowOptions,
  seconds: number,
): Promise<Row> {
  const { ending, kind } = job
  const id = `${ending.name} ${kind}`
  const startedAt = performance.now()
  const effort = { seed, seconds, shrinkSeconds, onFound: () => onFound?.(id) }
  const { counts, whyNot, failing } = await tryEnding(ending, job, effort)
  const replay = replayCommand(
    failing === undefined ? '' : formatToken({ ...failing, ending: ending.name, kind }),
  )
  const row = await rowOfTrial(id, job, { trial: failing, startedAt, replay })
  return whyNot === undefined ? { ...row, counts } : { ...row, counts, outcome: 'not tried', why: whyNot }
}

interface Told {
  readonly trial: Trial | undefined
  readonly replay: string
  readonly rule?: string
  readonly startedAt?: number
}

export async function rowOfTrial(id: string, { adapterUrl }: Target, told: Told): Promise<Row> {
  const { trial, startedAt = performance.now(), ...rest } = told
  const { name: storage } = await loadAdapter(adapterUrl)
  const row = { id, storage, counts: {}, seconds: (performance.now() - startedAt) / 1000 }
  return trial?.finding === undefined
    ? { ...row, outcome: 'held' }
    : { ...row, outcome: 'failed', failure: { finding: trial.finding, told: trial.told, ...rest } }
}
