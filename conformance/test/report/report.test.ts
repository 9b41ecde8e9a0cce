/** Checks report formatting against hand-written results. */

import { DOMParser } from '@xmldom/xmldom'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { TraceStep } from '../../src/core/trace-steps.ts'
import {
  type Finding,
  formatProblems,
  formatText,
  Progress,
  type RunReport,
  type TestResult,
  verdictOf,
  writers,
} from '../../src/report/index.ts'
import { formatToken, parseToken } from '../../src/run/token.ts'

const passed: TestResult = {
  id: 'io-errors log',
  storage: 'mine',
  kind: 'log',
  outcome: 'passed',
  counts: { faults: 1200 },
  seconds: 1.24,
  findings: [],
  warnings: [],
}
const call = (text: string) =>
  ({ kind: 'call', text, faults: [], outcome: 'returned', hasSucceeded: true }) as const
const powerFailure: TraceStep = { kind: 'power failure', text: 'power failure' }
const lost: Finding = {
  id: '1a2b3c4d',
  cause: 'append leaves its write unsynced',
  remedy: 'Sync the <file>.',
  entries: [],
  severity: 15,
  occurrences: 1,
  fileSystems: ['posix', 'ext4'],
  related: ['trim leaves its write unsynced'],
  timeline: [
    { kind: 'write', path: '<log>', text: 'write <log>', phase: 'append', firstChange: 0, fate: 'torn' },
  ],
  violation: { rule: 'lost', text: 'entry 1 is missing, expected v2.0:5000' },
  trace: [
    call('append(v1.0:16)'),
    call('append(v2.0:5000)'),
    powerFailure,
    { kind: 'change', fate: 'lost', text: 'write <store>/log' },
  ],
  replay: 'npx --no-install holdfast-conformance ./mine.mjs --replay io-errors:log:0.1',
}
const minor: Finding = {
  ...lost,
  id: '00000000',
  cause: 'no directory sync',
  severity: 0,
  fileSystems: ['posix'],
  violation: { rule: 'unusable', text: 'open failed: ENOENT', failure: 'open' },
}
const failed: TestResult = { ...passed, outcome: 'failed', findings: [lost] }
const powerLoss: TestResult = { ...passed, id: 'power-loss log', counts: { 'crash states': 44 } }

const reportOf = (...results: TestResult[]): RunReport => ({
  results,
  warnings: [],
  notes: [],
  host: { seed: '1' },
})

test('formats a failure with its cause, remedy, history and replay command', () => {
  expect(formatProblems(failed)).toBe(`mine: acknowledged data was lost (io-errors log)
  Finding 1a2b3c4d: append leaves its write unsynced
  Help: Sync the <file>.
  1. append(A) returned
  2. append(B) returned
  3. power failure
       lost: write <store>/log
  Violation: entry 1 is missing, expected B
  Sizes in bytes: B = 5000, the others = 16
  Replay: npx --no-install holdfast-conformance ./mine.mjs --replay io-errors:log:0.1
  File systems: posix, ext4
  Related: trim leaves its write unsynced`)
})

test.each(Object.entries({ text: formatText, ...writers }))(
  'the %s report has remedies and notes',
  (_, write) => {
    const report = write({ ...reportOf(failed), notes: ['never renamed a file'] })
    expect(report).toMatch(/Sync the (<|&lt;)file/)
    expect(report).toContain('never renamed a file')
    const unexplained = { ...failed, findings: [{ ...lost, remedy: undefined }] }
    expect(write(reportOf(unexplained))).not.toMatch(/Help|remedy/)
  },
)

test('prints one table of stores and fault modes, then the notes and the verdict', () => {
  const report = reportOf(
    { ...powerLoss, warnings: ['a gap'] },
    {
      ...powerLoss,
      id: 'power-loss raft',
      kind: 'raft',
      warnings: ['a gap'],
    },
    passed,
    { ...passed, id: 'io-errors raft', kind: 'raft', outcome: 'incomplete', reason: 'no strace', counts: {} },
  )
  expect(formatText(report)).toBe(`\
Store         power-loss      io-errors
              (crash states)  (faults)
log on mine   passed (44)     passed (1,200)
raft on mine  passed (44)     INCOMPLETE

warning     power-loss (log on mine, raft on mine): a gap
INCOMPLETE  io-errors (raft on mine): no strace
note        To accept a run without the incomplete tests, add --skip io-errors

INCOMPLETE: 0 findings. Tests: 1 incomplete, 3 passed. Seed 1.`)
})

test('lists the worst finding first, and before the table', () => {
  const report = reportOf({ ...powerLoss, outcome: 'failed', findings: [minor] }, failed)
  expect(formatText(report).match(/^(mine:|finding|Store|FAILED:).*/gm)).toEqual([
    'mine: acknowledged data was lost (io-errors log)',
    'mine: the store does not open (power-loss log)',
    'finding 1a2b3c4d  append leaves its write unsynced [posix, ext4]',
    'finding 00000000  no directory sync [posix only]',
    expect.stringMatching(/^Store/),
    'FAILED: 2 findings. Tests: 2 failed. Seed 1.',
  ])
  expect(
    writers
      .html(report)
      .match(/(?<=href="#|id=")finding-\w+|<table/g)
      ?.slice(0, 5),
  ).toEqual(['finding-1a2b3c4d', 'finding-00000000', 'finding-1a2b3c4d', 'finding-00000000', '<table'])
})

test.each([
  [['passed', 'known'], 'passed'],
  [['passed', 'skipped'], 'passed'],
  [['skipped'], 'incomplete'],
  [['passed', 'incomplete'], 'incomplete'],
  [['passed', 'cancelled'], 'incomplete'],
  [[], 'incomplete'],
  [['incomplete', 'failed', 'cancelled'], 'failed'],
] as const)('the verdict on %j is %s', (outcomes, verdict) => {
  expect(verdictOf(outcomes.map((outcome) => ({ ...passed, outcome })))).toBe(verdict)
})

describe('JUnit', () => {
  const parse = (report: RunReport) =>
    new DOMParser().parseFromString(writers.junit(report), 'text/xml').documentElement

  test('counts tests, failures and skips', () => {
    const skipped = { ...passed, outcome: 'known', findings: [{ ...lost, known: '"lazy"' }] } as const
    const suite = parse(reportOf(passed, failed, skipped, { ...passed, outcome: 'cancelled' }))
    const counts = ['tests', 'failures', 'skipped'].map((name) => suite?.getAttribute(name))
    expect(counts).toEqual(['4', '1', '2'])
    expect(suite?.getElementsByTagName('failure')[0]?.textContent).toBe(formatProblems(failed))
  })

  test('counts an incomplete test as a failure', () => {
    expect(writers.junit(reportOf({ ...passed, outcome: 'incomplete', reason: 'no strace' }))).toContain(
      '<failure message="no strace">',
    )
  })

  test('includes the warnings of tests and of the run', () => {
    const suite = parse({ ...reportOf({ ...passed, warnings: ['a < b'] }), warnings: ['c'] })
    const warnings = Array.from(suite?.getElementsByTagName('system-err') ?? [])
    expect(warnings.map(({ parentNode, textContent }) => [parentNode?.nodeName, textContent])).toEqual([
      ['testcase', 'warning: a < b\n'],
      ['testsuite', 'warning: c\n'],
    ])
  })
})

test('escapes markup in the HTML report', () => {
  const finding = { ...lost, cause: '<store>', related: ['<store>'], known: '<store>' }
  const html = writers.html(
    reportOf({ ...failed, storage: '<store>', warnings: ['<store>'], findings: [finding] }),
  )
  expect(html).toContain('lost: write &lt;store&gt;/log')
  expect(html).not.toContain('<store>')
})

test('marks torn writes in the timeline', () => {
  expect(writers.html(reportOf(failed))).toMatch(/class="mark torn".*<title>torn: write &lt;log&gt;/)
})

test('the timeline leads with the lost write, however long ago it was', () => {
  const mark = { kind: 'write', path: 'log', phase: 'append', firstChange: 0 } as const
  const others = (text: string) => Array.from({ length: 50 }, () => ({ ...mark, text }))
  const timeline = [
    ...others('before'),
    { ...mark, text: 'culprit', fate: 'lost' } as const,
    ...others('after'),
  ]
  for (const length of [52, 101]) {
    const html = writers.html(
      reportOf({ ...failed, findings: [{ ...lost, timeline: timeline.slice(0, length) }] }),
    )
    expect(html).toContain('<figure><p class="lost">Lost: culprit')
    expect(/class="mark (\w+)/.exec(html)?.[1]).toBe('lost')
  }
})

test.each([
  [['write', 'crash'], 'crash'],
  [['fault', 'write'], 'I/O error'],
  [['crash', 'fault', ...Array(50).fill('write'), 'crash'], 'I/O error'],
])('the prominent mark of timeline %# is the injected fault', (kinds, label) => {
  const timeline = kinds.map((kind) => ({ kind, text: kind, phase: 'append', firstChange: 0 }))
  const html = writers.html(reportOf({ ...failed, findings: [{ ...lost, timeline }] }))
  const prominent = html.matchAll(/<g class="injected">.*?>([^<>]+)<\/text>/g)
  expect(Array.from(prominent, ([, text]) => text)).toEqual([label])
  expect(html.includes('>crash</text>')).toBe(kinds.includes('crash'))
})

test('the HTML report says what the modes that passed have shown', () => {
  const html = writers.html(reportOf(powerLoss, failed))
  expect(html).toContain('<b>power-loss</b>: acknowledged writes survived')
  expect(html).not.toContain('<b>io-errors</b>')
})

describe('progress', () => {
  function show(terminal: { isTTY?: boolean; columns?: number }): string[] {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const written: string[] = []
    const [done, running, waiting] = [{}, {}, {}]
    const plan = new Map([done, running, waiting].map((test) => [test, 600]))
    const progress = new Progress({ ...terminal, write: (text) => written.push(text) }, plan)
    progress.update(done, { id: 'power-loss log', checks: 44 })
    progress.finish(done)
    progress.update(running, { id: 'io-errors log', checks: 6, plannedChecks: 700, activity: 'long history' })
    vi.advanceTimersByTime(20_000)
    progress.stop()
    vi.advanceTimersByTime(20_000)
    return written
  }

  test('adds occasional lines to a log', () => {
    expect(show({})).toEqual([
      '[15 s] 50 of about 1,344 checks; long history; 1 of 3 tests done. Running io-errors log\n',
    ])
  })

  test('redraws one line that fits a terminal, and erases it at the end', () => {
    expect(show({ isTTY: true, columns: 25 }).slice(-2)).toEqual([
      '\r\x1b[K[20 s] 50 of about 1,344',
      '\r\x1b[K',
    ])
  })
})

test('prints each Help once, and a long replay command after all findings', () => {
  const replay = `${lost.replay}${',0.1'.repeat(200)}`
  const findings = [{ ...lost, replay }, minor]
  for (const text of [formatProblems({ ...failed, findings }), formatText(reportOf({ ...failed, findings }))])
    expect(text.match(/(?<=^ *)(Finding \w+|Help: .*|Replay: .*|The command .*)/gm)).toEqual([
      'Finding 1a2b3c4d',
      'Help: Sync the <file>.',
      'Finding 00000000',
      'Help: The same as for finding 1a2b3c4d.',
      `Replay: ${lost.replay}`,
      'The command for finding 1a2b3c4d',
      `Replay: ${replay}`,
    ])
})

test('every format shows the frames of a call and the remark, as text', () => {
  const frames = [{ function: '<Log>::append' }, { file: 'log.ts', line: 7 }]
  const finding = { ...lost, call: { text: 'write store/log', frames }, remark: 'It reused <tmp>' }
  const report = reportOf({ ...failed, findings: [finding] })
  expect(formatText(report)).toContain(
    '  Call: write store/log\n    at <Log>::append\n    at log.ts:7\n  Note: It reused <tmp>\n',
  )
  const html = new DOMParser().parseFromString(writers.html(report), 'text/html').documentElement?.textContent
  expect(html).toContain('Call: write store/log\n  at <Log>::append\n  at log.ts:7')
  expect(html).toContain('Note: It reused <tmp>')
  expect(JSON.parse(writers.json(report)).results[0].findings[0].call).toEqual(finding.call)
})

test('round-trips steps and fault parameters through a replay token', () => {
  const replay = {
    mode: 'power-loss',
    kind: 'log',
    steps: [[0, 40], [0], [1], [1]],
    faultParams: [7, 0],
  } as const
  const token = formatToken(replay)
  expect(token).toMatch(/^power-loss:log:0\.14,0,1-2:7\.0:\w+$/)
  expect(parseToken(token)).toEqual(replay)
  expect(parseToken(formatToken({ ...replay, steps: [[]] }))?.steps).toHaveLength(1)
  for (let length = 0; length < token.length; length++)
    expect(parseToken(token.slice(0, length))).toBeUndefined()
  expect(parseToken('power-loss:log')).toBeUndefined()
})

describe('a long history', () => {
  const appends = Array.from({ length: 500 }, (_, at): TraceStep => call(`append(v${at + 1}.0:${5001 - at})`))
  const failure = { faults: ['fsync store/log fails with EIO'], outcome: 'threw Error', hasSucceeded: false }
  const trace: TraceStep[] = [
    ...appends
      .with(100, { ...call(`append(${'v101.0:16, '.repeat(99)}v101.1:16)`), ...failure })
      .with(200, call('trim(3)'))
      .with(300, call('trim(3)')),
    powerFailure,
    { kind: 'other', text: 'restart' },
    { kind: 'change', fate: 'lost', text: 'unlink store/0.log' },
  ]
  const trim = { kind: 'call', text: 'trim(3)', phase: 'trim', firstChange: 0 } as const
  const timeline = [
    trim,
    trim,
    { ...trim, kind: 'directory', text: 'unlink store/0.log', fate: 'lost' },
  ] as const
  const result = { ...failed, findings: [{ ...lost, trace, timeline }] }

  test('keeps its order, and shows only the faults, the lost value, the call that lost a change and the end', () => {
    const lines = formatProblems(result).split('\n  ')
    expect(lines.slice(3, -4)).toEqual([
      '1. append(A) returned',
      '2. append(B) returned',
      '3-99. (97 more calls)',
      '100. append(C) returned',
      expect.stringMatching(
        /^101\. append\(D, .* \.\.\. .*E\) \(fsync store\/log fails with EIO\) threw Error$/,
      ),
      '102-300. (199 more calls)',
      '301. trim(3) returned',
      '302-499. (198 more calls)',
      '500. append(F) returned',
      '501. power failure',
      '     lost: unlink store/0.log',
      '502. restart',
      'Violation: entry 1 is missing, expected B',
      'Sizes in bytes: A = 5001, B = 5000, C = 4902, F = 4502, the others = 16',
    ])
  })

  test('is complete in the HTML report', () => {
    const [, whole = ''] = writers.html(reportOf(result)).split('Every step')
    expect(whole.match(/\b\d+(?=\. (append|trim|power|restart))/g)?.map(Number)).toEqual(
      Array.from({ length: 502 }, (_, at) => at + 1),
    )
  })
})

test('gives only a few of many sizes, among them that of the lost value', () => {
  const values = Array.from({ length: 30 }, (_, at) => `v1.${at}:${6000 + at}`)
  const trace = [call(`append(${values.join(', ')})`), call('append(v2.0:5000)')]
  expect(formatProblems({ ...failed, findings: [{ ...lost, trace }] })).toContain(
    'Sizes in bytes: Z = 6025, A1 = 6026, B1 = 6027, C1 = 6028, D1 = 6029, E1 = 5000, the others up to 6024\n',
  )
})
