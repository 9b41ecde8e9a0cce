/** Checks what the long history costs, and the advice that depends on it. */
import { expect, test } from 'vitest'
import { loadSubject } from '../../conformance/dist/core/adapter.js'
import { bulkSteps, seeded } from '../../conformance/dist/core/draw.js'
import { drawHistory } from '../../conformance/dist/faults/draw-steps.js'
import { recordLongHistory } from '../../conformance/dist/faults/long-history.js'
import { newScenario, Recording } from '../../conformance/dist/faults/recording.js'
import { suggestVolatileFiles } from '../../conformance/dist/faults/volatile-files.js'

const targetOf = (adapter: string, recorder: 'node' | 'strace' = 'node') =>
  ({ kind: 'key-value', adapterUrl: new URL(`planted-${adapter}`, import.meta.url).href, recorder }) as const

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
