/** Diagnoses scripted crashes of a store that syncs neither its log, nor the index that it writes at each close. */
import * as fc from 'fast-check'
import { type DiskState, rootInode } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import type { Violation } from '../../src/core/oracle.ts'
import { diagnoseScripted, keptWhole } from '../support/scripted-crash.ts'
import { recordScript } from '../support/scripted-trace.ts'

/** The store's files. It writes each copy of its index under a temporary name, and needs only one to be intact. */
const layouts = {
  plain: { log: 'log', copies: ['index'] },
  oneRole: { log: '1.new', copies: ['2'] },
  redundant: { log: 'log', copies: ['index', 'spare'] },
}

const losses = fc.constantFrom(undefined, 'data', 'size')

const crashes = fc.record({
  files: fc.constantFrom(...Object.values(layouts)),
  /** Each round is an append and a close. It says what the power failure takes from their writes. */
  rounds: fc.array(fc.record({ log: losses, copies: fc.tuple(losses, losses) }), {
    minLength: 1,
    maxLength: 3,
  }),
  ignoresEmptyIndex: fc.boolean(),
  /** The phase in which the store writes its log. The phase of a close, `reopen`, includes the next open. */
  writer: fc.constantFrom('append', 'reopen'),
})

type ScriptedCrash = typeof crashes extends fc.Arbitrary<infer T> ? T : never

const error = (text: string): Violation => ({ rule: 'unusable', source: 'open', text })
const missingData: Violation = { rule: 'lost', text: '' }

function read(disk: DiskState, name: string) {
  const node = disk.namesIn(rootInode).get(name)
  return node === undefined ? undefined : disk.contentOf(node)?.read(0, 100).toString()
}

const countWrites = (point, file: string) =>
  point.marks().filter(({ kind, path }) => kind === 'write' && path === file).length

function diagnoseLoss(point, lost, judge) {
  const kept = point.disk.pending().filter((change) => !lost.includes(change))
  return diagnoseScripted(
    {
      point,
      check: async (disk, _, at) => ({ violation: judge(disk, at), trace: [] }),
    },
    keptWhole(kept),
  )
}

/** An empty index has another error than one of zeros, and an intact one turns a silent loss into an error. */
function violationOf(crash: ScriptedCrash, disk: DiskState, appends: number): Violation | undefined {
  const copies = crash.files.copies.map((name) => read(disk, name))
  const index = copies.includes('ok') ? 'ok' : copies[0]
  if (index === '' && !crash.ignoresEmptyIndex) return error('empty index')
  if (index && index !== 'ok') return error('invalid index')
  if (read(disk, crash.files.log) === 'r'.repeat(appends)) return undefined
  return index ? error('the log is shorter than its index says') : missingData
}

function diagnoseCrash(crash: ScriptedCrash) {
  const { log, copies } = crash.files
  const script = crash.rounds.flatMap((_, at) => [
    ...[`write ${log} ${at} r`, 'acknowledge', 'begin-close'],
    ...copies.flatMap((name) => [
      `create ${name}.new`,
      `write ${name}.new 0 ok`,
      `rename ${name}.new ${name}`,
    ]),
    ...['acknowledge', 'end-close'],
  ])
  const recorder = recordScript([`create ${log}`, 'sync', ...script], false, crash.writer)
  const point = recorder.addPoint('end', false)
  const pending = point.disk.pending()
  const changesOf = (path: string, loss?: string) =>
    pending.filter(({ kind, origin }) => kind === loss && origin.path === path)
  const lost = crash.rounds.flatMap((round, at) => [
    changesOf(log, round.log)[at],
    ...copies.map((name, copy) => changesOf(`${name}.new`, round.copies[copy])[at]),
  ])
  return diagnoseLoss(point, lost, (disk, at) => violationOf(crash, disk, countWrites(at, log)))
}

const blamesClose = (role: string) => `close leaves the write to ${role} unsynced`
const blames = (writer: string, role: string) => `${writer} leaves its write to ${role} unsynced`
const roleOf = (path: string) => path.replace(/\d/, '#')

test.for([
  ['one copy', layouts.plain, [{ copies: ['data'] }, { copies: ['size'] }]],
  ['two copies', layouts.redundant, [{ copies: ['size', 'data'] }, { copies: ['data', 'data'] }]],
])('a close is blamed although an earlier one has left another error in %s', async ([, files, rounds]) => {
  const { cause } = await diagnoseCrash({ files, rounds, ignoresEmptyIndex: false, writer: 'append' })
  expect(cause).toBe(blamesClose('index.new'))
})

test.for([
  ['append to another file', layouts.plain, 'append'],
  ['append to a file with the same role', layouts.oneRole, 'append'],
  ['write by open', layouts.plain, 'reopen'],
])('a close is not blamed for a later %s', async ([, files, writer]) => {
  const rounds = [{ copies: ['data'] }, { log: 'data', copies: ['size'] }]
  const { cause } = await diagnoseCrash({ files, rounds, ignoresEmptyIndex: true, writer })
  expect(cause).toBe(blames(writer, roleOf(files.log)))
})

const harmlessClose = ['begin-close', 'write meta 0 a', 'write meta 1 b', 'acknowledge', 'end-close']

test('a close that a kill has cut short is not blamed for an append after the restart', async () => {
  const { points } = recordScript(['create log', 'create meta', 'sync', ...harmlessClose])
  const killedAt = points.find((point) => countWrites(point, 'meta') === 1)
  const script = ['write log 0 r', 'acknowledge', ...harmlessClose]
  const point = recordScript(script, false, 'append', killedAt).addPoint('end', false)
  const lost = point.disk.pending().filter(({ origin }) => origin.path === 'log')
  const { cause } = await diagnoseLoss(point, lost, (disk, at) =>
    read(disk, 'log') === 'r'.repeat(countWrites(at, 'log')) ? undefined : missingData,
  )
  expect(cause).toBe(blames('append', 'log'))
})

test('a close is not blamed for what open writes to the same file', async () => {
  const script = [...harmlessClose, 'write meta 2 m', 'acknowledge', ...harmlessClose]
  const point = recordScript(['create meta', 'sync', ...script], false, 'reopen').addPoint('end', false)
  const { cause } = await diagnoseLoss(point, point.disk.pending(), (disk, at) =>
    countWrites(at, 'meta') < 3 || read(disk, 'meta')?.includes('m') ? undefined : missingData,
  )
  expect(cause).toBe(blames('reopen', 'meta'))
})

test('a close is blamed for its index, and the writer of the log for the log', async () => {
  const property = fc.property(crashes, async (crash) => {
    // A diagnosis takes the writes of one phase to files with one role for one mistake.
    fc.pre(crash.writer === 'append' || crash.files !== layouts.oneRole)
    const { violation, cause, culprit } = await diagnoseCrash(crash)
    fc.pre(violation !== undefined)
    const { path } = culprit.mark
    expect(cause).toBe(
      path === crash.files.log ? blames(crash.writer, roleOf(path)) : blamesClose(roleOf(path)),
    )
  })
  await fc.assert(property, propertyParameters(500))
})
