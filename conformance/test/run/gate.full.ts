/** Checks what a CI gate relies on: stable IDs, patterns, and exit codes for what was not tested. */
import { expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { crashTest, known, knownPattern, racePattern } from '../support/command.ts'
import { store } from '../support/python.ts'

const first = Math.abs(testSeed)
const seeds = [first, first + 1, first + 2].map((seed) => `--seed=${seed}`)

const adapter = (name: string): string => new URL(`../stores/planted-${name}`, import.meta.url).href
const journal = (bug: string): string => adapter(`journal.mjs?bug=${bug}`)
const blobs = (bug: string): string => adapter(`blobs.mjs?bug=${bug}`)
const powerLoss = (...args: string[]) => crashTest(['--fault=power-loss', '--effort=0.2', ...args])

test.each([
  ['needs no crash', journal('open-drops-key'), /^missing data$/],
  ['any call can trigger', journal('compact-without-directory-sync&interval=4'), /^no directory sync/],
  ['only some values trigger', blobs('lazy-blob'), /^set leaves its write to store.blob/],
  ['concerns several files', journal('close-without-sync'), /^close leaves/],
  ['shows at a later crash', `--command=${store('keep-torn-tail')}`, /interrupted write .* during append$/],
])('a bug that %s is one finding, with one ID on all seeds', (_, target, cause) => {
  const runs = seeds.map((seed) => powerLoss(target, seed))
  // A bug that strikes before there is any data has an ID of its own.
  const withData = runs.map(({ findings }) => findings.filter(({ severity }) => severity >= 12))
  const { id, replay = '' } = withData[0]?.[0] ?? {}
  for (const [at, findings] of withData.entries())
    expect(findings, runs[at]?.output).toMatchObject([{ id, cause: expect.stringMatching(cause) }])
  const { findings } = crashTest([target, `--replay=${replay.split(' ').at(-1)}`])
  expect(findings).toMatchObject([{ id, cause: expect.stringMatching(cause) }])
})

test('a bug that needs no crash is not blamed on a torn write that leaves the data for it', () => {
  const { findings, output } = powerLoss(journal('open-drops-key'), '--seed=225683838')
  expect(findings, output).toMatchObject([{ cause: 'missing data' }])
})

test('a bug that depends on chance is blamed on no crash', () => {
  const { findings, output } = crashTest([
    journal('open-drops-any-key'),
    '--fault=power-loss',
    '--effort=0.5',
  ])
  expect(findings, output).toMatchObject([
    { cause: expect.stringMatching(/^missing data($| that depends on chance)/) },
  ])
})

const idsOf = ({ findings }: ReturnType<typeof crashTest>): string[] => [
  ...new Set(findings.map(({ id }) => id)),
]

test.each([
  ['a temporary file', adapter('json.mjs?with=lazy-file')],
  ['a journal', journal('lazy-set')],
])('the missing sync of %s has one ID in all fault modes and on all seeds', (_, target) => {
  const runs = seeds.map((seed) => crashTest([target, '--effort=0.1', seed]))
  const [id] = runs.flatMap(idsOf)
  for (const run of runs) expect(idsOf(run), run.output).toEqual([id])
})

test.each(['pauses=0.01', 'pauses=0.3', 'pauses=0.03&with=checksum'])(
  'a race with %s is blamed on no fault in any mode',
  (query) => {
    const run = crashTest([
      adapter(`json.mjs?with=no-queue&${query}`),
      '--effort=0.1',
      `${seeds[0]}`,
      knownPattern(racePattern),
    ])
    expect(idsOf(run), run.output).toEqual([racePattern])
  },
)

test('a known race does not hide an error that depends on chance', () => {
  const store = adapter('json.mjs?with=no-queue&pauses=0.3&with=uncaught-bug&accidents=0.01')
  const { status, output } = powerLoss(store, knownPattern(racePattern))
  expect([status, output]).toEqual([1, expect.stringContaining('path.flush is not a function')])
})

test('a race that needs the order of the recorder is found without a fault', () => {
  const { findings, output } = powerLoss(adapter('json.mjs?with=no-queue&with=pauses-if-recorded'), '--bail')
  expect(findings, output).toMatchObject([{ id: '35e44cad' }])
})

test('the timeline shows the recovery, if the store fails only after it', () => {
  const [finding] = powerLoss('--command', store('keep-torn-tail'), '--bail').findings
  expect(finding?.timeline).toContainEqual(expect.objectContaining({ phase: 'recovery', kind: 'sync' }))
})

test('a pattern tolerates the violations that it matches, and no others', () => {
  const pattern = knownPattern('/SyntaxError/')
  const alone = powerLoss(journal('close-without-sync'), pattern)
  expect([alone.status, alone.findings.map(({ id }) => id)]).toEqual([0, ['/SyntaxError/']])
  expect(alone.output).not.toContain('did not occur')
  expect(powerLoss(journal('close-without-sync&bug=lazy-set'), pattern, '--bail').status).toBe(1)
  expect(powerLoss(journal('close-without-sync'), knownPattern('/store.keys/'), '--bail').status).toBe(1)
  expect(powerLoss(journal('none'), knownPattern('/(/')).status).toBe(2)
})

test('a known error that delete ignores does not hide one that set ignores', () => {
  const options = ['--fault=io-errors', '--effort=0.15']
  const listed = crashTest([journal('delete-ignores-error'), ...options]).findings
  expect(listed).toHaveLength(1)
  const both = journal('delete-ignores-error&bug=set-ignores-error')
  expect(crashTest([both, ...options, '--bail', known(listed)]).status).toBe(1)
})

test('a known directory sync that delete skips does not hide one that set skips', () => {
  const listed = powerLoss(blobs('lazy-rename-in-delete')).findings
  expect(listed).toHaveLength(1)
  const both = blobs('lazy-rename-in-delete&bug=lazy-rename-in-set')
  expect(powerLoss(both, '--bail', known(listed)).status).toBe(1)
})

test('a known failure to recover from a torn record does not hide an ignored short write', () => {
  const options = ['--fault=io-errors', '--effort=0.2']
  const listed = crashTest([journal('rejects-torn-tail'), ...options]).findings
  expect(listed).not.toEqual([])
  const { findings } = crashTest([
    journal('rejects-torn-tail&bug=ignores-short-write'),
    ...options,
    known(listed),
  ])
  expect(findings.filter(({ known }) => known === undefined)).toContainEqual(
    expect.objectContaining({ cause: expect.stringContaining('after a short write') }),
  )
})

// With the last seed, most syncs that follow a large record are those of small ones.
test.each([...seeds, '--seed=771205'])(
  'the sync of a large record gets an error of its own, with %s',
  (seed) => {
    const { status, output } = crashTest([
      journal('large-ignores-error'),
      '--fault=io-errors',
      '--bail',
      seed,
    ])
    expect(status, output).toBe(1)
  },
)

test('a short run says so if a known bug keeps it from its large value', () => {
  const { results } = powerLoss(journal('rejects-long-keys'), knownPattern('/key is too long/'))
  expect(results.at(-1)?.warnings).toContain(
    'a large value was not tested, because its history fails before it',
  )
})

test.each(seeds)('the shortest run has a large value and a second crash, with %s', (seed) => {
  const { status, output, results } = powerLoss(journal('lazy-large'), '--effort=0.001', seed)
  expect(status, output).toBe(1)
  expect(results[0]?.counts['second crashes']).toBeGreaterThan(0)
  expect(output).toMatch(/^warning +this short run left out the long history/m)
})

test('reaches every call of a Node.js store whose files have random names', () => {
  const { status, output, results } = crashTest([adapter('file.mjs?random-names'), '--fault=io-errors'])
  expect(status, output).toBe(0)
  expect(results[0]?.counts['sites hit']).toBe(results[0]?.counts['sites found'])
})

test('lists a call that no error reaches, and passes', () => {
  const { status, output } = crashTest(['--command', store('random-scratch-file'), '--fault=io-errors'])
  expect(status, output).toBe(0)
  expect(output).toMatch(
    /^warning .* did not reach 1 of \d+ .*\n +EMFILE at openat of store\/# during append$/m,
  )
})
