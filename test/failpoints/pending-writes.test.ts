/** A log retries a write after a real full disk, once earlier writes are durable. That must not hide a failpoint. */
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { type LogOp, type LogStore, openLog } from '../../src/api/holdfast.ts'
import { openLmdbLog } from '../../src/api/lmdb.ts'
import type { FailureEvent } from '../../src/base/index.ts'
import { fastDirectory } from '../support/temporary-directory.ts'

/** Too large for the rest of the first segment. */
const append: LogOp[] = [{ kind: 'append', entries: [new Uint8Array(2 ** 20)] }]
const predecessors: Record<string, (log: LogStore) => void> = {
  staged: (log) => log.stage([{ kind: 'setCompactedIndex', index: 1 }]),
  deferred: (log) => log.defer([{ kind: 'setCompactedIndex', index: 1 }]),
}

describe.each([
  ['the journal', 'log.commit.before', openLog],
  ['the journal', 'log.commit.inside', openLog],
  ['the journal', 'log.segment.next', openLog],
  ['LMDB', 'log.commit.before', openLmdbLog],
  ['LMDB', 'log.commit.inside', openLmdbLog],
])('on %s, one ENOSPC at %s', (_, site, open) => {
  for (const [state, precede] of Object.entries(predecessors))
    test.each(['write', 'writeSync', 'stage'] as const)(`fails %s after a ${state} write`, async (method) => {
      const failpoints = new FailpointRegistry()
      const reasons: string[] = []
      const observer = { onFailure: ({ reason }: FailureEvent) => reasons.push(reason) }
      using log = open(fastDirectory(), { create: true, failpoints, observer })
      precede(log)
      failpoints.arm(site, '1*return(ENOSPC)')
      await expect(async () => log[method](append)).rejects.toMatchObject({
        reason: 'no_space',
        inDoubt: false,
      })
      expect(reasons).toEqual(['no_space'])
      await log.write(append)
      expect([log.compactedIndex, log.nextIndex]).toEqual([1, 2])
    })
})
