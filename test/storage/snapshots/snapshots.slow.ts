/** Checks that a crash during writing, publishing or removal leaves only complete snapshots. */

import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { createRandom } from '../../../failpoints/index.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { isFullRun } from '../../support/repetitions.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { assertRecovered, runAndKill, runToEnd } from './child.ts'
import { openStore } from './fixtures.ts'

const count = 4
const bytes = 150_000

/** Counts the hits of each failpoint in a fault-free run. */
function countHits(): [string, number][] {
  const { messages, status } = runToEnd('write-snapshots', [temporaryDirectory(), count, bytes])
  assert.equal(status, 0)
  const hits = Object.entries(messages.find((line) => line.hits)?.hits ?? {})
  return hits.filter(([, times]) => times > 0)
}

describe('killed at a failpoint', () => {
  test('recovers all acknowledged snapshots and no partial ones, for every failpoint hit', async () => {
    const hits = countHits()
    const sites = hits.map(([site]) => site)
    // The workload reads too, because `retain` verifies the newest snapshot.
    expect(sites).toStrictEqual([
      'snapshot.create',
      'snapshot.finish.after_publish',
      'snapshot.finish.before_publish',
      'snapshot.finish.before_sync',
      'snapshot.open',
      'snapshot.read',
      'snapshot.remove',
      'snapshot.write',
    ])
    for (const [site, times] of hits) {
      for (let hit = 0; hit < times; hit++) {
        const directory = temporaryDirectory()
        const failpoints = `${site}=${hit > 0 ? `${hit}*off->` : ''}crash`
        const { messages, signal } = runToEnd('write-snapshots', [directory, count, bytes], { failpoints })
        expect([site, hit, signal]).toStrictEqual([site, hit, 'SIGKILL'])
        await assertRecovered(directory, messages, bytes).catch((error: unknown) => {
          throw new Error(`Killed by FAILPOINTS='${failpoints}'`, { cause: error })
        })
      }
    }
  })
})

describe('killed at a random time', () => {
  const seed = testSeed

  test('recovers all acknowledged snapshots and no partial ones across repeated crashes', async () => {
    const directory = temporaryDirectory()
    const manyBytes = 3_000_000
    const fraction = createRandom(seed)
    const random = (limit: number): number => Math.floor(fraction() * limit)
    for (let iteration = 0; iteration < (isFullRun ? 40 : 10); iteration++) {
      const when = iteration % 2 === 0 ? [] : ['later']
      const crashPoint = { lines: 1 + random(8), delayMs: random(12) }
      const { messages, signal } = await runAndKill(
        'write-snapshots',
        [directory, 3, manyBytes, ...when],
        crashPoint,
      )
      expect([iteration, signal === 'SIGKILL' || messages.some(({ listed }) => listed)]).toStrictEqual([
        iteration,
        true,
      ])
      await assertRecovered(
        directory,
        [...earlierSnapshots(directory, messages), ...messages],
        manyBytes,
      ).catch((error: unknown) => {
        throw new Error(
          `Killed in iteration ${iteration} with HOLDFAST_SEED=${seed}: ${JSON.stringify(crashPoint)}`,
          {
            cause: error,
          },
        )
      })
    }
  })
})

/** Synthesizes `started` messages for snapshots from earlier runs, so that they are not seen as phantoms. */
function earlierSnapshots(
  directory: string,
  messages: readonly { readonly started?: string }[],
): { readonly started: string }[] {
  const startedNow = new Set(messages.map(({ started }) => started))
  return readdirSync(directory)
    .filter((name) => !startedNow.has(name))
    .map((started) => ({ started }))
}

test('open() deletes a snapshot left unfinished at process exit', () => {
  const directory = temporaryDirectory()
  expect(runToEnd('exit-unfinished', [directory]).status).toBe(0)
  expect(readdirSync(directory)).toHaveLength(1)
  const store = openStore({ directory })
  expect(store.list()).toStrictEqual([])
  expect(store.unusable()).toStrictEqual([])
  expect(readdirSync(directory)).toStrictEqual([])
})

test('a large unfinished snapshot does not keep the process alive', () => {
  const { messages, status } = runToEnd('leave-unfinished', [temporaryDirectory()])
  expect(status).toBe(0)
  expect(messages).toHaveLength(1)
})

test('memory use stays bounded while writing and reading a 300 MiB snapshot', () => {
  const { messages, status } = runToEnd('big-snapshot', [temporaryDirectory(), 300])
  expect(status).toBe(0)
  const [{ bytes: read, rssWriting, rssReading } = {}] = messages
  expect(read).toBe(300 * 1024 * 1024)
  expect(Number(rssWriting)).toBeLessThan(200 * 1024 * 1024)
  expect(Number(rssReading)).toBeLessThan(200 * 1024 * 1024)
})

describe('in a read-only directory', () => {
  const readOnlyError = { name: 'WriteFailedError', reason: 'read_only', inDoubt: false }

  test('fails to create a store', () => {
    expect(runToEnd('open-unwritable', [temporaryDirectory(), 'new']).messages).toStrictEqual([readOnlyError])
  })

  test('lists snapshots but fails to create one', () => {
    expect(runToEnd('open-unwritable', [temporaryDirectory()]).messages).toStrictEqual([
      { listed: [] },
      readOnlyError,
    ])
  })
})
