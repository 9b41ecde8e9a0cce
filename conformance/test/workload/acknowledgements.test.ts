import { expect, test } from 'vitest'
import { judgeAcknowledgements } from '../../src/workload/acknowledgements.ts'

/** What a thread printed after a number of changes. */
type Row = readonly [step: number, text: string, thread?: number]

const lines = (count: number): string => 'key-1\n'.repeat(count)
const repeat = (count: number, row: (n: number) => Row): Row[] =>
  Array.from({ length: count }, (_, at) => row(at + 1))

function judge(rows: readonly Row[], lastStep = rows.at(-1)?.[0] ?? 1): string[] {
  const prints = rows.map(([step, text, thread = 0]) => ({ step, thread, bytes: Buffer.from(text) }))
  return judgeAcknowledgements(prints, lastStep)
}

test('accepts timely lines from a program that writes its data later', () => {
  expect(
    judge(
      repeat(20, () => [3, lines(1)]),
      9,
    ),
  ).toEqual([])
})

test('rejects a buffer that is flushed before the data is closed', () => {
  expect(() => judge([[20, lines(20)]], 23)).toThrow(/flush it at once/)
})

test.each<[string, Row[]]>([
  ['a line for each write', repeat(20, (n) => [n, lines(1)])],
  ['a batch of lines for each sync', repeat(3, (n) => [51 * n, lines(50)])],
  ['a line from each process', repeat(10, (n) => [20 * n, lines(1), n])],
  ['values as large as a buffer', repeat(5, (n) => [n, `${'x'.repeat(4095)}\n`])],
])('accepts %s', (_, rows) => expect(judge(rows)).toEqual([]))

test.each<[string, Row[]]>([
  ['one line at the end', [[9, 'all done\n']]],
  ['a few lines at the end of each process', repeat(3, (n) => [5 * n, lines(4), n])],
  ['a long summary', [...repeat(10, (n) => [n, lines(1)]), [12, lines(30)]]],
])('warns about %s', (_, rows) => expect(judge(rows)).toHaveLength(1))

test.each<[string, Row[]]>([
  ['no output', []],
  ['all lines at the end', [[3, lines(2)]]],
  ['all words at the end', [[3, '1 2 3 ']]],
  ['all lines at the end, one by one', repeat(20, () => [21, lines(1)])],
  ['lines at the end of each process', repeat(4, (n) => [20 * n, lines(20), n])],
  ['full buffers', repeat(5, (n) => [700 * n, lines(700).slice(0, 4096)])],
  ['buffers that end at a line break', repeat(5, (n) => [1365 * n, lines(1365)])],
])('rejects %s', (_, rows) => expect(() => judge(rows)).toThrow(/flush it at once/))
