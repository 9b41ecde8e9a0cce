/**
 * Sends SIGKILL to an acceptor whose log and state are in LMDB, which cannot run on the simulated disk of
 * `follower.model.slow.ts`. After each kill, the node must pass `holdfast verify`, have all that it has
 * acknowledged, and equal an oracle. The seed fixes the step that is interrupted, but not the exact moment.
 */
import { once } from 'node:events'
import { cpSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import type { EntriesMessage } from 'holdfast/paxos'
import { expect, onTestFinished, test } from 'vitest'
import { createRandom } from '../../../failpoints/index.ts'
import { run } from '../../cli/command.ts'
import { type Program, prepareProgram } from '../../support/program.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { isFullRun } from '../../support/repetitions.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { commandAt, keyCount, openFollower, type Step, steps, timeAt } from './kill-history.ts'

const killsPerStep = isFullRun ? 8 : 1

interface KillPoint {
  readonly step: Step
  /** The number of times that the child completes that step first. */
  readonly skips: number
  readonly delayMs: number
}

/** A ballot is given by its `n`. */
type Acknowledged = Readonly<Record<'promise' | 'round' | 'decided', number>>

/** Returns the last that the child has acknowledged. */
async function runUntilKilled(program: Program, directory: string, point: KillPoint): Promise<Acknowledged> {
  const child = program.spawn([directory])
  onTestFinished(() => void child.kill('SIGKILL'))
  const ended = Promise.all([once(child, 'close'), text(child.stderr as Readable)])
  let last = { step: '', promise: 0, round: 0, decided: 0 }
  let times = 0
  for await (const line of createInterface(child.stdout as Readable)) {
    last = JSON.parse(line)
    if (last.step === point.step && times++ === point.skips)
      void setTimeout(point.delayMs).then(() => child.kill('SIGKILL'))
  }
  const [[, signal], stderr] = await ended
  expect(signal, stderr).toBe('SIGKILL')
  return last
}

/** Computes the rows after `length` entries without any code of Holdfast. */
function oracle(length: number) {
  const rows = new Map<number, { value: string; createRevision: number; modRevision: number }>()
  for (let index = 1; index <= length; index++) {
    const { key, value } = commandAt(index)
    const { createRevision = index } = rows.get(key.readUInt8()) ?? {}
    rows.set(key.readUInt8(), { value: value.toString(), createRevision, modRevision: index })
  }
  return rows
}

async function checkNode(directory: string, acknowledged: Acknowledged): Promise<void> {
  const { acceptor, machine, applier } = await openFollower(directory)
  await using _owner = applier
  const expectOracleAt = (index: number): void => {
    expect(applier.applied).toMatchObject({ index, revision: index, time: timeAt(index) })
    const rows = machine
      .scan({ limit: keyCount + 1 })
      .items.map(([[key], row]) => [key, { ...row, value: Buffer.from(row.value).toString() }] as const)
    expect(new Map(rows)).toEqual(oracle(index))
  }
  const stored = acceptor.read(acceptor.promise, acceptor.decided) as EntriesMessage
  expect(stored.ballot.n).toBeGreaterThanOrEqual(acknowledged.promise)
  expect(stored.round.n).toBeGreaterThanOrEqual(acknowledged.round)
  expect(stored.decided).toBeGreaterThanOrEqual(acknowledged.decided)
  // Only a later promise lets decided entries take the place of the 10 undecided ones of a round.
  if (stored.round.n === stored.ballot.n && stored.end > 0) expect(stored.entries).toHaveLength(10)
  expect(acceptor.snapshots.list().length).toBeLessThanOrEqual(2)
  expectOracleAt(applier.applied.index)
  await acceptor.accept({ ...stored, round: stored.ballot, decided: stored.end })
  await applier.apply()
  expectOracleAt(stored.end)
}

test(`an acceptor on LMDB survives SIGKILL in each of its steps (seed ${testSeed})`, async () => {
  const folder = 'test/storage/acceptor'
  const program = await prepareProgram([`${folder}/kill-child.ts`, `${folder}/kill-history.ts`])
  const directory = temporaryDirectory()
  const random = createRandom(testSeed)
  for (let kills = 0; kills < killsPerStep; kills++)
    for (const step of steps) {
      // A round takes at least five messages, each of which is a step.
      const skips = Math.floor(random() * (step === 'accept' ? 15 : 3))
      const point = { step, skips, delayMs: Math.floor(random() * 8) }
      const acknowledged = await runUntilKilled(program, directory, point)
      const { code, stdout, stderr } = await run(['verify', directory])
      expect(code, stdout + stderr).toBe(0)
      // Check a copy, so that the next child has to recover from the kill too.
      const copy = temporaryDirectory()
      cpSync(directory, copy, { recursive: true })
      await checkNode(copy, acknowledged)
    }
})
