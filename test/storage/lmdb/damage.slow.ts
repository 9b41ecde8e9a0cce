import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { seeded } from '../../../conformance/src/core/draw.ts'
import { CorruptionError, type LogOp } from '../../../src/api/holdfast.ts'
import { LmdbEnvironment, openLmdbLogIn } from '../../../src/api/lmdb.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { casesToRun } from '../../support/repetitions.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { expectNoWrongAnswer, flips, isInRootPage, subjects } from './damage.ts'
import { pageSizeOf } from './page-size.ts'

const flipped = casesToRun(Object.entries(subjects), ([name]) => !name.includes('replaced an entry'))

/**
 * Flips every bit of the meta pages' numbers, including two of their leading zero bytes, and a random bit of the other
 * nonzero bytes. The full tier flips all.
 */
test.each(flipped)('no flipped bit rolls back %s', (_, subject) => {
  const draw = seeded(testSeed)
  return expectNoWrongAnswer(subject, (file) =>
    flips(file, (offset) =>
      offset < 2 * pageSizeOf(file)
        ? file.subarray(Math.max(0, offset - 2), offset + 1).some(Boolean)
        : file[offset] !== 0 && draw(8) === 0,
    ),
  )
})

/** The high bytes of a size are zero, and do the most harm. */
test('no commit spreads a flipped bit of the root page', () => {
  const draw = seeded(testSeed)
  return expectNoWrongAnswer({ ...subjects['a closed log'], logs: 3 }, (file) =>
    flips(
      file,
      (offset) =>
        isInRootPage(file, offset) && file.subarray(offset - 3, offset + 1).some(Boolean) && draw(4) === 0,
    ),
  )
})

const entry = (text: string) => Buffer.alloc(1500, text)
/** The last commit replaces only the last entry. An earlier replaced entry can come back, as docs/lmdb.md says. */
const longCommits: LogOp[][] = [
  [{ kind: 'append', entries: [...'abcdef'].map(entry) }],
  [{ kind: 'replaceSuffix', from: 5, entries: [entry('g')] }],
]

/** This has the effect of any damaged page number, including those that need more than one flip. */
test.each([
  ['with one page', subjects['a closed log'].commits],
  ['with several pages', longCommits],
])('no outdated or foreign page changes one of many logs %s', (_, commits) =>
  expectNoWrongAnswer({ logs: 100, commits, ending: 'close' }, (file) => {
    const bytes = pageSizeOf(file)
    const pages = Array.from({ length: file.length / bytes - 2 }, (_, at) => (at + 2) * bytes)
    const writerOf = (page: number): number => Number(file.readBigUInt64LE(page + 8))
    const last = Math.max(...pages.map(writerOf))
    const recent = pages.filter((page) => writerOf(page) >= last - 1)
    return recent.flatMap((to) => recent.map((from) => ({ from, to, bytes })))
  }),
)

/** This is not a quick test only because LMDB prints its error, which no test can capture. */
test('a damaged page of a log or a database is corruption, and fails no read of another log', () => {
  const [directory, key] = [fastDirectory(), Buffer.from('key')]
  {
    using environment = LmdbEnvironment.open(directory, { create: true })
    for (const name of ['intact', 'damaged'])
      openLmdbLogIn(environment, name, { create: true }).writeSync([
        { kind: 'append', entries: [Buffer.from(`${name} entry`)] },
      ])
    const database = environment.openDatabase('own', { create: true })
    environment.transact(() => database?.put(key, Buffer.from('damaged value')))
  }
  const file = readFileSync(join(directory, 'data.mdb'))
  // Without its flags, a page is neither a branch nor a leaf.
  for (const at of [file.indexOf('damaged entry'), file.indexOf('damaged value')])
    file[at - (at % pageSizeOf(file)) + 18] = 0
  writeFileSync(join(directory, 'data.mdb'), file)
  using environment = LmdbEnvironment.open(directory)
  const [intact, own] = [
    openLmdbLogIn(environment, 'intact'),
    environment.openDatabase('own', { create: false }),
  ]
  for (const read of [
    () => openLmdbLogIn(environment, 'damaged'),
    () => own?.get(key),
    () => own?.keys({ from: key, to: Buffer.from('z') }, 1),
  ]) {
    expect(read).toThrow(CorruptionError)
    expect(intact.read(0, 1).map((entry) => Buffer.from(entry).toString())).toEqual(['intact entry'])
  }
})
