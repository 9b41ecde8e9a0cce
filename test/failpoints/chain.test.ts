import { fail } from 'node:assert/strict'
import { expect, test } from 'vitest'
import { FailpointChain } from '../../failpoints/chain.ts'
import { parseActions } from '../../failpoints/grammar.ts'

/** Runs a chain on scripted random numbers. Returns the number consumed and the action fired on each hit. */
function play(actions: string, draws: readonly number[], hits: number): [number, (string | undefined)[]] {
  let drawn = 0
  const chain = new FailpointChain(
    parseActions(actions),
    () => draws[drawn++] ?? fail('ran out of scripted random numbers'),
  )
  const fired = Array.from({ length: hits }, () => chain.next()?.kind)
  return [drawn, fired]
}

test.each([
  [0, 0, undefined],
  [50, 0.5, undefined],
  [50, 0.499999, 'return'],
  [100, 1 - 2 ** -53, 'return'],
])('percentage %d: a draw of %d fires %s', (percent, draw, kind) => {
  expect(play(`${percent}%return`, [draw], 1)).toStrictEqual([1, [kind]])
})

test('exhausted and unreached terms draw no random number', () => {
  const draws = [0, 0.9, 0, 0.9, 0.9]
  expect(play('50%1*return->50%throw->50%print', draws, 3)).toStrictEqual([
    draws.length,
    ['return', 'print', undefined],
  ])
})

test('a term without a percentage draws no random number', () => {
  expect(play('1*return->throw', [], 2)).toStrictEqual([0, ['return', 'throw']])
})
