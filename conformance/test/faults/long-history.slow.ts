/** Checks what the long history costs, and the advice that depends on it. */
import { expect, test } from 'vitest'
import { loadSubject } from '../../dist/core/adapter.js'
import { bulkSteps, finalTrimAt, seeded } from '../../dist/core/draw.js'
import { drawHistory, drawLongHistory } from '../../dist/core/draw-steps.js'
import { replayScript } from '../../dist/core/run.js'
import type { AnySubject } from '../../dist/core/subject.js'
import { LongHistory } from '../../dist/faults/long-history.js'
import { suggestVolatileFiles } from '../../dist/faults/volatile-files.js'
import { defineAdapter } from '../../dist/index.js'
import { newScenario, Recording } from '../../dist/recording/recording.js'
import { findFaultMode } from '../../dist/run/plan.js'
import { find, recorders } from '../support/find.ts'

const targetOf = (adapter: string, recorder: 'node' | 'strace' = 'node') =>
  ({
    kind: 'key-value',
    adapterUrl: new URL(`../stores/planted-${adapter}`, import.meta.url).href,
    recorder,
  }) as const

async function waitFor(history: LongHistory): Promise<Recording> {
  const progress = history.wait()
  for (;;) {
    const step = await progress.next()
    if (step.done) return step.value
  }
}

async function recordLongHistory(target: ReturnType<typeof targetOf>, seed: number): Promise<Recording> {
  const history = LongHistory.acquire(target, seed)
  return await waitFor(history).finally(() => history.release())
}

test.each(recorders)('is cancelled under %s when its last test ends early', async (recorder) => {
  const target = targetOf('journal.mjs', recorder)
  const tests = ['power-loss', 'io-errors'].map((name) => findFaultMode(name).trials(target, 2, 1))
  const trials = tests.map((test) => test[Symbol.asyncIterator]())
  for (const test of trials) await test.next()
  const history = LongHistory.acquire(target, 2)
  history.release()
  await trials[0]?.return?.()
  expect(LongHistory.acquire(target, 2)).toBe(history)
  history.release()
  await trials[1]?.return?.()
  await expect(waitFor(history)).rejects.toMatchObject({ name: 'AbortError' })
  const next = LongHistory.acquire(target, 2)
  next.release()
  expect(next).not.toBe(history)
})

test('is recorded once, and to its end if the store writes little', async () => {
  const recording = await recordLongHistory(targetOf('journal.mjs'), 1)
  expect(await recordLongHistory(targetOf('journal.mjs'), 1)).toBe(recording)
  expect(recording.scenario.steps).toHaveLength(bulkSteps + 1)
})

test('ends at the same step with both recorders if the store rewrites all of its data', async () => {
  const lengths: number[] = []
  for (const recorder of ['node', 'strace'] as const) {
    const { scenario, events, oracle } = await recordLongHistory(targetOf('file.mjs', recorder), 1)
    const started = events.filter((event) => event.kind === 'started')
    expect([oracle.violation, started.length, started.at(-1)?.action.kind]).toEqual([
      undefined,
      scenario.steps.length,
      'reopen',
    ])
    lengths.push(started.length)
  }
  expect(lengths[0]).toBeLessThan(bulkSteps / 2)
  expect(lengths[1]).toBe(lengths[0])
})

test.each([
  ['a debug log', 'journal.mjs?bug=debug-log', /volatileFiles: \["debug"\]$/],
  ['a file whose sync is missing', 'journal.mjs?bug=lazy-set&bug=lazy-delete', /^none$/],
  ['a file that is needed only after a compaction', 'journal.mjs?bug=unsynced-copy', /^none$/],
])('advises volatileFiles only for a file without data: %s', async (_, adapter, advice) => {
  const target = targetOf(adapter)
  const { steps } = drawHistory(await loadSubject(target.kind, target.adapterUrl), seeded(1), 0)
  const recording = await Recording.of(await newScenario(target, steps))
  expect((await suggestVolatileFiles(recording)) ?? 'none').toMatch(advice)
})

test('finds a compaction that loses entries only if it moves much data', async () => {
  const url = new URL('../stores/planted-compaction.mjs', import.meta.url).href
  expect(await find('power-loss', 'log', url, 'node', 0.5)).toMatchObject({ rule: 'lost' })
})

const paxosCalls = ['appendEntries', 'appendOnPrefix', 'setPromise', 'setAcceptedRound', 'setDecidedIdx']

test.each([
  ['log', 'trim', ['append']],
  ['raft', 'trim', ['append', 'save']],
  ['raft', 'purge', ['append', 'save']],
  ['paxos', 'trim', paxosCalls],
] as const)('of a %s store ends with a %s that leaves only large entries', (kind, removal, calls) => {
  const methods = Object.fromEntries(
    ['open', 'read', removal, ...calls].map((name) => [name, () => undefined]),
  )
  const adapter: unknown = defineAdapter({ name: kind, kind, ...methods } as never)
  const subject = (adapter as { subjects: Record<typeof kind, AnySubject> }).subjects[kind]
  const script = replayScript(subject, drawLongHistory(seeded(1)))
  let state = subject.initial
  for (let at = 0; at <= finalTrimAt; at++) state = subject.apply(state, script(state, at)?.call).state
  expect(JSON.stringify(state.entries).match(/:\d+(?=")/g)).toEqual(Array(32).fill(':16000'))
})
