import { test } from 'vitest'
import { seeded } from '../../conformance/src/core/draw.ts'
import { testSeed } from '../property-parameters.ts'
import { expectNoWrongAnswer, flips, subjects } from './damage.ts'
import { pageSizeOf } from './page-size.ts'

/** Flips every bit of the meta pages' nonzero bytes, and a random bit of the others. The full tier flips all. */
test.each(Object.entries(subjects))('no flipped bit rolls back %s', (_, subject) => {
  const draw = seeded(testSeed)
  return expectNoWrongAnswer(subject, (file) =>
    flips(file, (offset) => file[offset] !== 0 && (offset < 2 * pageSizeOf(file) || draw(8) === 0)),
  )
})

/** This has the effect of any damaged page number, including those that need more than one flip. */
test('no outdated page rolls back one of many logs', () =>
  expectNoWrongAnswer({ ...subjects['a closed log'], logs: 100 }, (file) => {
    const bytes = pageSizeOf(file)
    const pages = Array.from({ length: file.length / bytes - 2 }, (_, at) => (at + 2) * bytes)
    const writerOf = (page: number): number => Number(file.readBigUInt64LE(page + 8))
    const last = Math.max(...pages.map(writerOf))
    const [current, earlier] = [last, last - 1].map((id) => pages.filter((page) => writerOf(page) === id))
    return current?.flatMap((to) => earlier?.map((from) => ({ from, to, bytes })) ?? []) ?? []
  }))
