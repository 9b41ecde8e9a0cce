/** Checks that each bug is one finding, that the worst comes first, and that the right fault is blamed. */
import { expect, test } from 'vitest'
import { crashTest, known, projectPath } from '../support/command.ts'
import { python, store } from '../support/python.ts'

const workload = (setup: string, program: string, check: string, ...args: string[]) =>
  crashTest(['--setup', setup, '--workload', program, '--check', check, ...args])

const hasEveryLine = 'while read -r n; do grep -aqx $n log || exit 1; done'

test('checks every distinct state once if they fit the budget', () => {
  const { status, results } = workload(
    ': >log',
    'for n in 1 2 3; do echo $n >>log; sync log; echo $n; done',
    hasEveryLine,
  )
  // An append is lost, leaves zeros or survives. The first acknowledgement follows the survival.
  expect([status, results]).toMatchObject([0, [{ counts: { 'crash states': 10 } }]])
})

test('warns if the budget does not cover every kill', () => {
  const program = 'for n in $(seq 20); do echo $n >>log; sync log; echo $n; done'
  const { results } = workload(': >log', program, hasEveryLine, '--effort', '0.01')
  expect(results[0]?.warnings).toContainEqual(expect.stringContaining('a kill was checked at only some'))
})

test('shrinks the lost writes to the one that matters', () => {
  const program = `${python} -c 'import os
file = os.open("f", os.O_WRONLY)
for n in range(16): os.pwrite(file, b"x", 512 * n)
print("done")'`
  const check = '! read -r line || [ "$(cut -c 2561 f)" = x ]'
  const { findings } = workload('printf %8192s . >f', program, check, '--effort', '0.002')
  expect(
    findings.map(({ trace }) => trace.flatMap(({ text }) => (/^(lost|torn)/.test(text) ? text : []))),
  ).toEqual([['lost: pwrite64 store/f, 1 bytes at 2560']])
})

test('reports two bugs as two findings, although a missing sync has many effects', () => {
  const { findings } = crashTest([
    '--command',
    store('no-sync no-directory-sync keep-torn-tail'),
    '--fault',
    'power-loss',
    '--effort',
    '0.1',
  ])
  expect(findings).toMatchObject([
    {
      cause: 'append leaves its write to store/#.log unsynced',
      related: expect.arrayContaining([expect.stringContaining('interrupted')]),
    },
    // Without the sync of the file, nothing commits ext4's journal.
    {
      cause: 'no directory sync after the creation of store/#.log during append',
      fileSystems: ['posix', 'ext4'],
    },
  ])
})

test('ranks lost data before a store that does not open after its creation', () => {
  const { findings } = crashTest([
    '--command',
    store('no-directory-sync fragile-creation'),
    '--fault',
    'power-loss',
    '--effort',
    '0.1',
  ])
  expect(findings).toMatchObject([
    { violation: { rule: 'lost' }, fileSystems: ['posix'] },
    { violation: { rule: 'unusable' }, fileSystems: ['posix', 'ext4'] },
  ])
})

test('does not blame an I/O error for what a kill at the same call does', () => {
  const { findings } = crashTest([
    '--command',
    store('stuck-rotation'),
    '--fault',
    'io-errors',
    '--effort',
    '0.3',
  ])
  expect(findings.map(({ cause }) => cause)).toEqual([expect.stringContaining('after a kill')])
})

const files = (bugs: string, ...args: string[]) =>
  crashTest(
    [
      projectPath('conformance/test/stores/planted-files.mjs'),
      '--fault',
      'power-loss',
      '--effort',
      '0.05',
      ...args,
    ],
    { ...process.env, BUGS: bugs },
  )

test('reports one finding for a store with a file for each key', () => {
  expect(files('no-sync').findings).toHaveLength(1)
})

test.each(['create-in-place', 'format-in-place'])('a known %s hides no bug with the same error', (bug) => {
  const { findings } = files(bug)
  expect(findings).toHaveLength(1)
  expect(files(`${bug} set-in-place`, known(findings)).status).toBe(1)
})

test('a known lazy delete does not hide a lazy set', () => {
  const journal = (query: string, ...args: string[]) =>
    crashTest([
      new URL(`../stores/planted-journal.mjs?${query}`, import.meta.url).href,
      '--fault=power-loss',
      '--effort=0.1',
      ...args,
    ])
  const { findings } = journal('bug=lazy-delete')
  expect(findings).toHaveLength(1)
  expect(journal('bug=lazy-delete&bug=lazy-set', known(findings)).status).toBe(1)
})

test('a replay that reaches no fault does not pass', () => {
  const { findings } = workload(': >log', 'echo 1 >>log; echo 1', hasEveryLine)
  const token = `${findings[0]?.replay.split(' ').at(-1)}`
  const { status, output } = workload(
    ': >log',
    'echo 1 >>log; sync log; echo 1',
    hasEveryLine,
    '--replay',
    token,
  )
  expect([status, output]).toEqual([3, expect.stringContaining('reached no fault')])
})

test('tells apart two files that a kill can leave empty, and reports each once', () => {
  const rewrite = (name: string) => `: >${name}; echo x >>other; echo $n >${name}`
  const { findings } = workload(
    'echo 0 >a; echo 0 >b; : >other',
    `for n in 1 2; do ${rewrite('a')}; ${rewrite('b')}; sync a b other; echo $n; done`,
    '[ -s a ] && [ -s b ] && { ! read -r n || [ -s other ]; }',
    '--effort',
    '0.05',
  )
  expect(
    findings
      .map(({ cause }) => cause)
      .filter((cause) => cause.includes('kill'))
      .sort(),
  ).toEqual([
    'a rejected state (code 1) after a kill that follows a change to store/a during the workload',
    'a rejected state (code 1) after a kill that follows a change to store/b during the workload',
  ])
})

test.each([
  ['log', 0],
  ['/proc', 1],
])('a sync of the file system of %s gives exit code %i', (path, status) => {
  const program = `for n in 1 2; do echo $n >>log; sync -f ${path}; echo $n; done`
  expect(workload(': >log', program, hasEveryLine).status).toBe(status)
})
