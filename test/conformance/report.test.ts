/** Checks report formatting against hand-written results. */
import { DOMParser } from '@xmldom/xmldom'
import { expect, test } from 'vitest'
import {
  formatProblems,
  formatResultLine,
  type TestResult,
  writers,
} from '../../conformance/src/report/index.ts'
import { formatToken, parseToken } from '../../conformance/src/run/token.ts'

const passed: TestResult = {
  id: 'kill log',
  storage: 'mine',
  outcome: 'passed',
  counts: { kills: 1200 },
  seconds: 1.24,
  findings: [],
  warnings: [],
}
const failed: TestResult = {
  ...passed,
  outcome: 'failed',
  findings: [
    {
      ...{ id: '1a2b3c4d', cause: 'append leaves its write unsynced', occurrences: 1 },
      timeline: [
        { kind: 'write', path: '<log>', text: 'write <log>', phase: 'append', firstChange: 0, fate: 'torn' },
      ],
      violation: { rule: 'lost', text: 'entry 1 is missing, expected v2.0:5000' },
      trace: [
        'append(v1.0:16) returned',
        'append(v2.0:5000) returned',
        'power failure',
        'lost: write <store>/log',
      ],
      replay: 'npx holdfast-conformance ./mine.mjs --replay kill:log:0.1',
    },
  ],
}

test('formats a failure with its calls, crash point, violation and replay command', () => {
  expect(formatProblems(failed)).toBe(`mine: acknowledged data was lost (kill log)
  Finding 1a2b3c4d: append leaves its write unsynced
  1. append(A) returned
  2. append(B) returned
  3. power failure
  Violation: entry 1 is missing, expected B
  Replay: npx holdfast-conformance ./mine.mjs --replay kill:log:0.1
  B is 5000 bytes
  Unsynced at the power failure:
     lost: write <store>/log`)
})

test('formats a result as one line', () => {
  expect(formatResultLine(passed)).toBe('passed      mine  kill log  1,200 kills in 1.2 s')
})

test('writes JUnit XML with test, failure and skip counts', () => {
  const xml = writers.junit([passed, failed, { ...passed, outcome: 'skipped', reason: 'no "strace"' }], {
    seed: '1',
  })
  const suite = new DOMParser().parseFromString(xml, 'text/xml').documentElement
  const counts = ['tests', 'failures', 'skipped'].map((name) => suite?.getAttribute(name))
  expect(counts).toEqual(['3', '1', '1'])
  expect(suite?.getElementsByTagName('failure')[0]?.textContent).toBe(formatProblems(failed))
})

test('escapes markup in the HTML report', () => {
  expect(writers.html([failed], { seed: '1' })).toContain('lost: write &lt;store&gt;/log')
})

test('marks torn writes in the timeline', () => {
  expect(writers.html([failed], {})).toMatch(/class="mark torn".*<title>torn: write &lt;log&gt;/)
})

test('counts an incomplete test as a JUnit failure', () => {
  expect(writers.junit([{ ...passed, outcome: 'incomplete', reason: 'no strace' }], {})).toContain(
    '<failure message="no strace">',
  )
})

test('round-trips steps and fault parameters through a replay token', () => {
  const replay = { mode: 'power-loss', kind: 'log', steps: [[0, 40], [], [1]], faultParams: [7, 0] } as const
  expect(formatToken(replay)).toBe('power-loss:log:0.14,,1:7.0')
  expect(parseToken(formatToken(replay))).toEqual(replay)
  expect(parseToken('power-loss:log')).toBeUndefined()
})
