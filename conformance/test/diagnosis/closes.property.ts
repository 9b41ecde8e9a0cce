/** Diagnoses scripted crashes of a store that has been closed several times, and writes an index at each close. */
import fc from 'fast-check'
import { type DiskState, rootInode } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import type { Violation } from '../../src/core/oracle.ts'
import { diagnose } from '../../src/diagnosis/diagnose.ts'
import { recordScript } from '../support/scripted-trace.ts'

type Loss = 'nothing' | 'data' | 'size'

/** The file that the store never syncs, and what a power failure takes from each write to it. */
type ScriptedCrash = { unsynced: 'log' | 'index.new'; losses: Loss[] }

const error = (text: string): Violation => ({ rule: 'unusable', source: 'open', text })

/** An index that is empty has another error than one of zeros, and any index turns a silent loss into an error. */
function violationOf(disk: DiskState, appends: number): Violation | undefined {
  function read(name: string) {
    const node = disk.namesIn(rootInode).get(name)
    return node === undefined ? undefined : disk.contentOf(node)?.read(0, 100).toString()
  }
  const index = read('index')
  if (index !== undefined && index !== 'ok') return error(index === '' ? 'empty index' : 'invalid index')
  if (read('log') === 'r'.repeat(appends)) return undefined
  return index === undefined ? { rule: 'lost', text: '' } : error('the log is shorter than its index says')
}

function diagnoseCrash({ unsynced, losses }: ScriptedCrash) {
  const sync = (file: string) => (file === unsynced ? [] : [`fsync ${file}`])
  const script = losses.flatMap((_, at) => [
    ...[`write log ${at} r`, ...sync('log'), 'acknowledge'],
    ...['begin-close', 'create index.new', 'write index.new 0 ok', ...sync('index.new')],
    ...['rename index.new index', 'acknowledge', 'end-close'],
  ])
  const point = recordScript(['create log', 'sync', ...script]).addPoint('end', false)
  const pending = point.disk.pending()
  const lost = losses.map((loss, at) => pending.filter(({ kind }) => kind === loss)[at])
  return diagnose(
    {
      point,
      hasData: true,
      survivesKill: async () => true,
      findRoutineFiles: async () => () => false,
      findFrames: async () => [],
      async check(disk, _, at) {
        const appends = at.marks().filter(({ kind, path }) => kind === 'write' && path === 'log').length
        return { violation: violationOf(disk, appends), trace: [] }
      },
    },
    new Map(pending.filter((change) => !lost.includes(change)).map(({ number }) => [number, 'whole'])),
  )
}

async function expectCloseToBeBlamedOnlyForItsIndex(crash: ScriptedCrash) {
  const { remedy } = await diagnoseCrash(crash)
  expect(remedy).toBe(crash.unsynced === 'log' ? 'unsynced file' : 'unsynced close')
}

test('a close is blamed although the index of an earlier close has another error', () =>
  expectCloseToBeBlamedOnlyForItsIndex({ unsynced: 'index.new', losses: ['data', 'size'] }))

test('a close is blamed for the index that it leaves unsynced, and never for the log', async () => {
  const crashes = fc.record({
    unsynced: fc.constantFrom('log' as const, 'index.new' as const),
    // The last write always loses something, so that the store fails.
    losses: fc
      .tuple(
        fc.array(fc.constantFrom<Loss>('nothing', 'data', 'size'), { maxLength: 3 }),
        fc.constantFrom<Loss>('data', 'size'),
      )
      .map(([earlier, last]) => [...earlier, last]),
  })
  await fc.assert(fc.asyncProperty(crashes, expectCloseToBeBlamedOnlyForItsIndex), propertyParameters(100))
})
