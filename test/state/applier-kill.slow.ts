/**
 * Sends SIGKILL to a follower whose state is in LMDB, which cannot run on the simulated disk of
 * `test/storage/model/follower.model.slow.ts`. After each kill, the node must pass `holdfast verify`, have
 * all that it has acknowledged, and equal an oracle. The seed fixes the step that is interrupted, but not the
 * exact moment.
 */
import { once } from 'node:events'
import { cpSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { createRandom } from '../../failpoints/index.ts'
import { LmdbStateMachine } from '../../src/api/kv.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { Applier } from '../../src/api/state-machine.ts'
import { run } from '../cli/command.ts'
import { type Program, prepareProgram } from '../support/program.ts'
import { testSeed } from '../support/property-parameters.ts'
import { isFullRun } from '../support/repetitions.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { commandAt, keyCount, type Step, steps, timeAt } from './applier-history.ts'

const killsPerStep = isFullRun ? 8 : 2

interface KillPoint {
  readonly step: Step
  /** The number of times that the child completes that step first. */
  readonly rounds: number
  readonly delayMs: number
}

/** Returns the last index that the child has acknowledged. */
async function runUntilKilled(program: Program, directory: string, point: KillPoint): Promise<number> {
  const child = program.spawn([directory])
  onTestFinished(() => void child.kill('SIGKILL'))
  const ended = Promise.all([once(child, 'close'), text(child.stderr as Readable)])
  let acknowledged = 0
  let rounds = 0
  for await (const line of createInterface(child.stdout as Readable)) {
    const [step, index] = line.split(' ')
    acknowledged = Number(index)
    if (step === point.step && rounds++ === point.rounds)
      void setTimeout(point.delayMs).then(() => child.kill('SIGKILL'))
  }
  const [[, signal], stderr] = await ended
  expect(signal, stderr).toBe('SIGKILL')
  return acknowledged
}

/** Computes the rows after entry `last` without any code of Holdfast. */
function oracle(last: number) {
  const rows = new Map<number, { value: string; createRevision: number; modRevision: number }>()
  for (let index = 1; index <= last; index++) {
    const { key, value } = commandAt(index)
    const { createRevision = index } = rows.get(key.readUInt8()) ?? {}
    rows.set(key.readUInt8(), { value: value.toString(), createRevision, modRevision: index })
  }
  return rows
}

async function checkNode(directory: string, acknowledged: number): Promise<void> {
  const storage = RaftStorage.open(directory)
  const machine = new LmdbStateMachine(storage)
  await using applier = (await Applier.open(storage, machine)).applier
  const expectOracleAt = (index: number): void => {
    expect(applier.applied).toMatchObject({ index, revision: index, time: timeAt(index) })
    const rows = machine
      .scan({ limit: keyCount + 1 })
      .items.map(([[key], row]) => [key, { ...row, value: Buffer.from(row.value).toString() }] as const)
    expect(new Map(rows)).toEqual(oracle(index))
  }
  expect(storage.log.lastIndex).toBeGreaterThanOrEqual(acknowledged)
  expect(storage.snapshots.list().length).toBeLessThanOrEqual(2)
  expectOracleAt(applier.applied.index)
  await applier.apply(storage.log.lastLogId)
  expectOracleAt(storage.log.lastIndex)
}

test(`a follower on LMDB survives SIGKILL in each of its steps (seed ${testSeed})`, async () => {
  const program = await prepareProgram(['test/state/applier-child.ts', 'test/state/applier-history.ts'])
  const directory = temporaryDirectory()
  const random = createRandom(testSeed)
  for (let kills = 0; kills < killsPerStep; kills++)
    for (const step of steps) {
      const point = { step, rounds: Math.floor(random() * 3), delayMs: Math.floor(random() * 8) }
      const acknowledged = await runUntilKilled(program, directory, point)
      const { code, stdout, stderr } = await run(['verify', directory])
      expect(code, stdout + stderr).toBe(0)
      // Check a copy, so that the next child has to recover from the kill too.
      const copy = temporaryDirectory()
      cpSync(directory, copy, { recursive: true })
      await checkNode(copy, acknowledged)
    }
})
