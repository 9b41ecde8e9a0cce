/** Histories that once failed. They are stored as events, because a seed means nothing once its generator changes. */
import { expect, test } from 'vitest'
import { Oracle } from '../../../conformance/src/core/oracle.ts'
import { attempt } from '../../../conformance/src/core/run.ts'
import type { AnySubject } from '../../../conformance/src/core/subject.ts'
import log from '../../../conformance/src/holdfast/stores/log.ts'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../../src/base/disk/index.ts'
import { snapshotSubject } from './snapshot-subject.ts'

type HistoryEvent =
  /** A call `throws` because of a fault, and `is rejected` because it is invalid. */
  | { readonly kind: 'returns' | 'throws' | 'is rejected'; readonly call: object }
  | { readonly kind: 'disk fills' }
  /** The next system call on a matching path fails with EIO. */
  | { readonly kind: 'fault'; readonly path: RegExp }

/** Checks each call against the model, and then a power failure. */
async function replay(subject: AnySubject, events: readonly HistoryEvent[]): Promise<void> {
  const disk = new SimulatedDisk()
  const oracle = new Oracle(subject)
  const open = (fileSystem: SimulatedDisk) => subject.open('/store', new FailpointRegistry(), { fileSystem })
  const store = await open(disk)
  for (const [at, event] of events.entries()) {
    if (event.kind === 'disk fills') disk.capacityBytes = 0
    else if (event.kind === 'fault') failOnce(disk, event.path)
    else {
      oracle.record({ kind: 'started', at, action: { kind: 'call', call: event.call, choices: [] } })
      const result = await attempt(() => store.perform(event.call))
      expect(result).toHaveProperty(event.kind === 'returns' ? 'returned' : 'threw')
      const read = await attempt(() => store.observe())
      const observation = 'returned' in read && { observed: read.returned as never }
      oracle.record({ kind: 'ended', result, isFaulted: event.kind === 'throws', ...observation })
    }
  }
  await store.simulateCrash()
  const restarted = await open(disk.crash())
  oracle.record({ kind: 'opened', observed: await restarted.observe() })
  await restarted.simulateCrash()
  expect(oracle.violation).toBeUndefined()
}

function failOnce(disk: SimulatedDisk, pattern: RegExp): void {
  disk.onCall = ({ path }) => {
    if (!pattern.test(path)) return undefined
    disk.onCall = undefined
    return { kind: 'error', code: 'EIO' }
  }
}

test('the writes before the rejected one in a Paxos batch take effect', async () => {
  const promise = { kind: 'setPromise', ballot: { configId: 1, n: 1, priority: 0, pid: 1 } }
  const append = { kind: 'appendEntry', entry: 'v1.0:200000' }
  await replay(log.subjects.paxos as AnySubject, [
    { kind: 'disk fills' },
    { kind: 'throws', call: { kind: 'batch', ops: [promise, append] } },
  ])
})

test('an atomic Paxos write that is invalid in two ways changes nothing', async () => {
  const ops = [
    { kind: 'appendOnPrefix', from: 3, entries: ['v2.0:16'] },
    { kind: 'setDecidedIdx', index: 1 },
    { kind: 'appendOnPrefix', from: 0, entries: [] },
  ]
  await replay(log.subjects.paxos as AnySubject, [
    { kind: 'returns', call: { kind: 'appendEntries', entries: ['v1.0:16'] } },
    { kind: 'is rejected', call: { kind: 'writeAtomically', ops } },
  ])
})

test('retain keeps an extra snapshot if it cannot read one', async () => {
  await replay(snapshotSubject, [
    { kind: 'returns', call: { kind: 'create', index: 1, value: 'v1.0:16' } },
    { kind: 'returns', call: { kind: 'create', index: 2, value: 'v2.0:16' } },
    { kind: 'returns', call: { kind: 'create', index: 3, value: 'v3.0:16' } },
    { kind: 'fault', path: /metadata$/ },
    { kind: 'throws', call: { kind: 'retain', count: 2 } },
  ])
})
