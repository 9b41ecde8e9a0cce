/**
 * Users keep IDs and causes in their baselines, so neither may change. `golden.txt` has those of 0.1.0, for
 * every kind of change, of symptom and of fault. Never record it again.
 */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { Violation } from '../../src/core/oracle.ts'
import { blameClose, blameError, blameTear } from '../../src/diagnosis/causes.ts'
import { findingId } from '../../src/run/findings.ts'
import { diagnoseScripted, keptWhole } from '../support/scripted-crash.ts'
import { recordScript } from '../support/scripted-trace.ts'

const violations: Record<string, Violation> = {
  loss: { rule: 'lost', text: '' },
  excess: { rule: 'phantom-write', text: '', excess: 'removed' },
  error: { rule: 'unusable', source: 'open', text: 'open failed: bad record 17' },
  hang: { rule: 'unusable', source: 'call', text: 'timeout', isHang: true },
}

const setUp = [
  'mkdir store',
  'mkdir store/old',
  'create store/000012.log',
  'write store/000012.log 0 data',
  'sync',
]
/** The power failure loses the last step. */
const scripts = [
  ['create store/state.json'],
  ['create store/a', 'fsync store', 'create store/b'],
  ['mkdir store/3f2a9c'],
  ['write store/000012.log 4 more'],
  ['ftruncate store/000012.log 1'],
  ['unlink store/000012.log'],
  ['rmdir store/old'],
  ['rename store/000012.log store/old/000012.log'],
  ['create store/sedQwErTy', 'sync', 'rename store/sedQwErTy store/state'],
]

interface Diagnosed {
  readonly bug?: string | undefined
  readonly cause?: string | undefined
  readonly remedy?: string | undefined
  readonly explainedBy?: readonly string[] | undefined
}

const idOf = (bug = '') => findingId({ kind: 'log', adapterUrl: '' }, bug)
const format = ({ bug, cause, remedy, explainedBy = [] }: Diagnosed) =>
  `${idOf(bug)} ${cause} [${remedy}] ${explainedBy.map(idOf).join(' ')}`.trim()

const moments = ['in the call', 'acknowledged', 'routine', 'in open', 'after a kill', 'kill'] as const

async function diagnoseScript(
  script: readonly string[],
  violation: Violation,
  moment: (typeof moments)[number],
) {
  const recorder = recordScript([...setUp, ...script], false, moment === 'in open' ? 'reopen' : 'append')
  const isAcknowledged = moment !== 'in the call' && moment !== 'kill'
  const [before, last] = recorder.points.slice(-2) as [
    (typeof recorder.points)[0],
    (typeof recorder.points)[0],
  ]
  if (isAcknowledged) recorder.mark('acknowledgement', '')
  const point = isAcknowledged ? recorder.addPoint('end', true) : last
  const isLost = ({ number }: { number: number }) => number >= before.disk.changeCount
  const pending = point.disk.pending()
  const kept = pending.filter((change) => moment === 'kill' || !isLost(change))
  const missedSyncs = new Set(pending.map(({ number }) => number))
  let checks = 0
  return await diagnoseScripted(
    {
      point,
      earlierKill: moment === 'after a kill' ? { point: before, missedSyncs } : undefined,
      survivesKill: async (at) => at < recorder.points.indexOf(last),
      findRoutineFiles: async () => () => moment === 'routine',
      check: async () => ({ violation: checks++ === 0 ? violation : undefined, trace: [] }),
    },
    keptWhole(kept),
  )
}

function diagnoseErrors(violation: Violation): Diagnosed[] {
  const error = { file: 'store/#.log', isReading: false, hasHung: false, missedSyncs: new Set<number>() }
  const errors = (['write', 'sync', 'read', 'remove', 'short write'] as const).flatMap((failure) =>
    ['append', 'recovery'].flatMap((phase) =>
      [false, true].map((isIgnored) => ({
        ...error,
        failure,
        isReading: failure === 'read',
        phase,
        isIgnored,
      })),
    ),
  )
  return [
    ...errors.map((error) => blameError(violation, error, () => true)),
    ...errors.slice(-3, -1).map((error) => blameTear(violation, error)),
    blameClose(violation),
  ]
}

test('every cause has the text and the ID that it had in 0.1.0', async () => {
  const lines: string[] = []
  for (const [name, violation] of Object.entries(violations)) {
    for (const script of violation.isHang ? scripts.slice(0, 1) : scripts) {
      lines.push(`# ${name}: ${script.at(-1)}`)
      for (const moment of moments) lines.push(format(await diagnoseScript(script, violation, moment)))
    }
    lines.push(`# ${name}: an I/O error`, ...diagnoseErrors(violation).map(format))
  }
  const golden = new URL('golden.txt', import.meta.url)
  expect(lines).toEqual(readFileSync(golden, 'utf8').trim().split(/\r?\n/))
})
