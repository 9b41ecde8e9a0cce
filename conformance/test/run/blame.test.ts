/** A real race takes these paths too rarely for a test, so the outcome of each repetition is scripted. */
import { expect, test } from 'vitest'
import { emptyTrial, type Trial } from '../../src/faults/fault-mode.ts'
import type { Target } from '../../src/recording/target.ts'
import { Blame } from '../../src/run/blame.ts'
import { noFaultsMode } from '../../src/run/check-adapter.ts'

const target: Target = {
  kind: 'key-value',
  adapterUrl: '',
  fileSystem: 'posix',
  recorder: 'node',
}
const failure: Trial = {
  ...emptyTrial,
  bug: 'wrong data',
  cause: 'wrong data',
  violation: { rule: 'resurrected', text: 'key a is 1, expected 2' },
}
const fails = async () => failure
const passes = async () => emptyTrial

test.each([
  ['a race, if the files of one run fail in every process', fails, 'depends on chance'],
  ['the reuse, if the same files pass in a fresh process', passes, 'only in a process that is reused'],
])('blames %s', async (_, recheck, cause) => {
  const trial = { ...failure, recheck, recheckReused: fails, rerun: passes }
  expect((await new Blame(noFaultsMode, target, {}).check(trial)).cause).toContain(cause)
})

test('blames a race that happens to strike the same key in three reruns, with other values', async () => {
  const withValue = (value: number): Trial => ({
    ...failure,
    violation: { rule: 'resurrected', item: 'key a', text: `key a is ${value}, expected 9` },
  })
  const outcomes = [2, 3, 2, 4].map(withValue)
  const trial = { ...withValue(1), rerun: async () => outcomes.shift() ?? emptyTrial }
  expect((await new Blame(noFaultsMode, target, {}).check(trial)).cause).toContain('depends on chance')
})

test('blames a race of overlapping calls, although it loses the same value in three reruns', async () => {
  const violation = { rule: 'lost', item: 'key a', text: 'key a is missing', followsOverlap: true } as const
  const lost: Trial = { ...failure, violation }
  const outcomes = [lost, lost, lost, emptyTrial]
  const trial = { ...lost, rerun: async () => outcomes.shift() ?? lost }
  expect(await new Blame(noFaultsMode, target, {}).check(trial)).toMatchObject({
    isErratic: true,
    remedy: 'race',
  })
})

test('has no remedy for a failure by chance, if no calls overlap', async () => {
  const trial = { ...failure, remedy: 'interrupted steps', rerun: passes } as const
  expect(await new Blame(noFaultsMode, target, {}).check(trial)).toMatchObject({
    isErratic: true,
    remedy: undefined,
  })
})
