/** Diagnoses scripted crashes of a store that syncs neither its log, nor the index that it writes at each close. */
import fc from 'fast-check'
import { type DiskState, rootInode } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import type { Violation } from '../../src/core/oracle.ts'
import { diagnose } from '../../src/diagnosis/diagnose.ts'
import { recordScript } from '../support/scripted-trace.ts'

const losses = fc.constantFrom(undefined, 'data', 'size')

const crashes = fc.record({
  /** Each round is an append and a close. It says what the power failure takes from their writes. */
  rounds: fc.array(fc.record({ log: losses, index: losses }), { minLength: 1, maxLength: 3 }),
  ignoresEmptyIndex: fc.boolean(),
})

type ScriptedCrash = typeof crashes extends fc.Arbitrary<infer T> ? T : never

const error = (text: string): Violation => ({ rule: 'unusable', source: 'open', text })

/** An empty index has another error than one of zeros, and an intact one turns a silent loss into an error. */
function violationOf(crash: ScriptedCrash, disk: DiskState, appends: number): Violation | undefined {
  function read(name: string) {
    const node = disk.namesIn(rootInode).get(name)
    return node === undefined ? undefined : disk.contentOf(node)?.read(0, 100).toString()
  }
  const index = read('index')
  if (index === '' && !crash.ignoresEmptyIndex) return error('empty index')
  if (index && index !== 'ok') return error('invalid index')
  if (read('log') === 'r'.repeat(appends)) return undefined
  return index ? error('the log is shorter than its index says') : { rule: 'lost', text: '' }
}

function diagnoseCrash(crash: ScriptedCrash) {
  const script = crash.rounds.flatMap((_, at) => [
    ...[`write log ${at} r`, 'acknowledge'],
    ...['begin-close', 'create index.new', 'write index.new 0 ok', 'rename index.new index'],
    ...['acknowledge', 'end-close'],
  ])
  const point = recordScript(['create log', 'sync', ...script]).addPoint('end', false)
  const pending = point.disk.pending()
  const changesOf = (path: string, loss?: string) =>
    pending.filter(({ kind, origin }) => kind === loss && origin.path === path)
  const lost = crash.rounds.flatMap(({ log, index }, at) => [
    changesOf('log', log)[at],
    changesOf('index.new', index)[at],
  ])
  return diagnose(
    {
      point,
      hasData: true,
      survivesKill: async () => true,
      findRoutineFiles: async () => () => false,
      findFrames: async () => [],
      async check(disk, _, at) {
        const appends = at.marks().filter(({ kind, path }) => kind === 'write' && path === 'log').length
        return { violation: violationOf(crash, disk, appends), trace: [] }
      },
    },
    new Map(pending.filter((change) => !lost.includes(change)).map(({ number }) => [number, 'whole'])),
  )
}

const blamesClose = 'close leaves the write to index.new unsynced'
const blamesAppend = 'append leaves its write to log unsynced'

test('a close is blamed although the index of an earlier close has another error', async () => {
  const rounds = [{ index: 'data' }, { index: 'size' }]
  expect((await diagnoseCrash({ rounds, ignoresEmptyIndex: false })).cause).toBe(blamesClose)
})

test('a close is not blamed for a later append', async () => {
  const rounds = [{ index: 'data' }, { log: 'data', index: 'size' }]
  expect((await diagnoseCrash({ rounds, ignoresEmptyIndex: true })).cause).toBe(blamesAppend)
})

test('a close is blamed for its index, and an append for the log', async () => {
  const property = fc.asyncProperty(crashes, async (crash) => {
    const { violation, cause } = await diagnoseCrash(crash)
    fc.pre(violation !== undefined)
    expect([blamesClose, blamesAppend]).toContain(cause)
  })
  await fc.assert(property, propertyParameters(200))
})
