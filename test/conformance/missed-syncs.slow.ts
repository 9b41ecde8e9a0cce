/** Checks that a call is not blamed for a sync that it has, but that a fault has kept it from reaching. */
import { expect, test } from 'vitest'
import { crashTest } from './command.ts'

const slots = (query: string): string => new URL(`planted-slots.mjs?${query}`, import.meta.url).href
const powerLoss = (query: string) => crashTest([slots(query), '--fault=power-loss', '--effort=0.4', '--bail'])

test('a store that adds the sync after its rename loses that finding, and its recovery is blamed', () => {
  const broken = powerLoss('bug=open-skips-directory&bug=lazy-rename')
  const fixed = powerLoss('bug=open-skips-directory')
  expect(broken.findings, broken.output).toMatchObject([{ cause: expect.stringMatching(/^no directory sync/) }])
  const cause = 'recovery does not sync the rename of store/next to store/#.log after a kill during append'
  expect(fixed.findings, fixed.output).toMatchObject([{ cause }])
  const { id, replay = '' } = fixed.findings[0] ?? {}
  expect(id).not.toBe(broken.findings[0]?.id)
  const again = crashTest([slots('bug=open-skips-directory'), `--replay=${replay.split(' ').at(-1)}`])
  expect(again.findings).toMatchObject([{ id, cause }])
})

test('a write that a kill has left unsynced is blamed on the recovery too', () => {
  const { findings, output } = powerLoss('bug=open-skips-files')
  expect(findings, output).toMatchObject([
    { cause: 'recovery does not sync the write to store/#.log after a kill during append' },
  ])
})

test('an I/O error before the sync is named, instead of a missing sync', () => {
  const store = slots('bug=open-skips-directory&bug=stats-before-sync')
  const { findings, output } = crashTest([store, '--fault=io-errors', '--effort=0.3', '--bail'])
  expect(findings, output).toMatchObject([{ cause: expect.stringMatching(/^missing data after a failed /) }])
})
