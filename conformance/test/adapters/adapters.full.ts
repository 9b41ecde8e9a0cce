/** Checks that correct third-party stores pass, and that the expected fault mode detects each planted bug. */
import { describe, expect, test } from 'vitest'
import { commandUrl, storageKinds } from '../../dist/adapters/index.js'
import { find, recorders } from '../support/find.ts'

const adapterUrl = (query: string): string =>
  new URL(`../stores/planted-storage.mjs?${query}`, import.meta.url).href

describe.each(recorders)('recorded by %s', (recorder) => {
  test.each([
    ['key-value', 'no-sync', 'power-loss'],
    ['key-value', 'no-directory-sync', 'power-loss'],
    ['key-value', 'early-ack', 'power-loss'],
    ['key-value', 'overlap-ack', 'power-loss'],
    ['key-value', 'in-place', 'power-loss'],
    ['log', 'early-ack', 'power-loss'],
    ['log', 'overlap-ack', 'power-loss'],
    ['log', 'append-in-parts', 'power-loss'],
    ['log', 'small-cache', 'power-loss'],
    ['log', 'trim-too-much', 'power-loss'],
    ['raft', 'deferred-vote', 'power-loss'],
    ['raft', '32-bit-terms', 'power-loss'],
    ['paxos', 'deferred-promise', 'power-loss'],
  ])('detects the %s bug %s in mode %s', async (kind, bug, mode) => {
    expect(await find(mode, kind, adapterUrl(`kind=${kind}&bug=${bug}`), recorder)).toBeDefined()
  })

  test.each(Object.keys(storageKinds))('passes a correct %s store', async (kind) => {
    for (const mode of ['in-process', 'power-loss'])
      expect(await find(mode, kind, adapterUrl(`kind=${kind}`), recorder, 0.05)).toBeUndefined()
  })
})

test.each([
  ['log', 'python3', 'log.py', 'power-loss'],
  ['raft', 'node', 'raft.mjs', 'power-loss'],
])('passes the %s line protocol example', async (kind, program, file, mode) => {
  const path = new URL(`../../examples/${file}`, import.meta.url).pathname
  const url = await commandUrl(`${program} '${path}'`)
  expect(await find(mode, kind, url, 'strace', 0.05)).toBeUndefined()
})
