/** Diagnoses scripted crashes of a store that has two bugs, of which the first can hide the second. */
import * as fc from 'fast-check'
import { type DiskState, rootInode } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import type { Violation } from '../../src/core/oracle.ts'
import { diagnoseScripted, keptWhole } from '../support/scripted-crash.ts'
import { recordScript } from '../support/scripted-trace.ts'

const error = (text: string): Violation => ({ rule: 'unusable', source: 'open', text })
const rejection = (code: number): Violation => ({ rule: 'unusable', text: '', checkerStatus: `code ${code}` })

/** How the store fails on a stale lock, on one without its process ID, and on a lost write. */
const symptoms = {
  adapter: {
    lock: error('locked'),
    emptyLock: error('locked by an unknown process'),
    losses: [{ rule: 'lost', text: '' }, error('corrupt'), error('too short')],
  },
  checker: {
    lock: rejection(2),
    emptyLock: rejection(2),
    losses: [rejection(1), rejection(3), rejection(4)],
  },
} satisfies Record<string, { lock: Violation; emptyLock: Violation; losses: Violation[] }>

/** The store needs `a` and `b`, and never reads `notes`. */
const files = ['a', 'b', 'notes']
const unsynced = ['lock', ...files]

const crashes = fc.record({
  kind: fc.constantFrom('adapter' as const, 'checker' as const),
  /** The order in which the store has written the files, without a sync. */
  order: fc.shuffledSubarray(unsynced, { minLength: unsynced.length }),
  /** The files whose writes are lost. The write to the lock file is always lost. */
  lost: fc.subarray(files).filter((names) => names.includes('a') || names.includes('b')),
  /** The index of the symptom if only `a` is empty, if only `b` is, and if both are. */
  effects: fc.tuple(fc.nat(2), fc.nat(2), fc.nat(2)),
  /** Whether trimmed entries return whenever the store opens, which is milder than any loss. */
  hasHabit: fc.boolean(),
})

type ScriptedCrash = typeof crashes extends fc.Arbitrary<infer T> ? T : never

function violationOf({ kind, effects, hasHabit }: ScriptedCrash, disk: DiskState): Violation | undefined {
  const names = disk.namesIn(rootInode)
  const isEmpty = (file: string) => disk.contentOf(names.get(file) ?? rootInode)?.size === 0
  if (names.get('lock') !== undefined) return symptoms[kind][isEmpty('lock') ? 'emptyLock' : 'lock']
  const [onlyA, onlyB, both] = effects.map((index) => symptoms[kind].losses[index])
  if (isEmpty('a')) return isEmpty('b') ? both : onlyA
  if (isEmpty('b')) return onlyB
  return hasHabit && kind === 'adapter' ? { rule: 'lost', text: '', excess: 'trimmed' } : undefined
}

function diagnoseCrash(crash: ScriptedCrash, lockFile: 'lost' | 'empty') {
  const writes = crash.order.flatMap((file) => [`create ${file}`, `write ${file} 0 data`])
  const point = recordScript([...files.map((file) => `create ${file}`), 'sync', ...writes]).addPoint(
    'end',
    false,
  )
  const kept = files.filter((file) => !crash.lost.includes(file))
  const survivors = point.disk
    .pending()
    .filter(({ kind, origin }) =>
      kind === 'name' ? lockFile === 'empty' : kept.some((file) => origin.path === file),
    )
  return diagnoseScripted(
    {
      point,
      survivesKill: async () => false,
      check: async (disk) => ({ violation: violationOf(crash, disk), trace: [] }),
    },
    keptWhole(survivors),
  )
}

async function expectLossToBeBlamed(crash: ScriptedCrash) {
  const { violation, cause } = await diagnoseCrash(crash, 'lost')
  expect(symptoms[crash.kind].losses).toContain(violation)
  const blamed = cause?.match(/write to (\S+)/)?.[1]
  expect(crash.lost.filter((file) => file !== 'notes')).toContain(blamed)
  // If the loss of only one file explains the symptom, that file must get the blame.
  const explaining = ['a', 'b'].filter(
    (file, at) =>
      crash.lost.includes(file) && symptoms[crash.kind].losses[crash.effects[at] ?? 0] === violation,
  )
  if (explaining.length === 1) expect(blamed).toBe(explaining[0])
}

test.each<[string, ScriptedCrash]>([
  [
    'an error is not shrunk to that of the lock',
    { kind: 'adapter', order: unsynced, lost: ['b'], effects: [0, 1, 0], hasHabit: false },
  ],
  [
    'the lock is not blamed if each of two losses changes the exit status',
    { kind: 'checker', order: unsynced, lost: ['a', 'b'], effects: [1, 1, 0], hasHabit: false },
  ],
  [
    'a harmless habit does not let the lock hide an error',
    { kind: 'adapter', order: unsynced, lost: ['a'], effects: [1, 1, 1], hasHabit: true },
  ],
  [
    'the error of one file is not blamed on another',
    { kind: 'adapter', order: unsynced, lost: files, effects: [1, 2, 1], hasHabit: false },
  ],
])('%s', (_, crash) => expectLossToBeBlamed(crash))

test('a loss behind a stale lock keeps its symptom, and is blamed on a write that matters', async () => {
  await fc.assert(fc.property(crashes, expectLossToBeBlamed), propertyParameters(200))
})

test('a stale lock that has lost its content is blamed on the kill, and not on a missing sync', async () => {
  const property = fc.property(crashes, async (crash) => {
    expect((await diagnoseCrash(crash, 'empty')).cause).toMatch(/ after a kill /)
  })
  await fc.assert(property, propertyParameters(50))
})
