/** Compares the failure that a log reports with a model of the operations that are not durable yet. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { type FailureEvent, reportFailure } from '../../../src/base/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const step = fc.record({
  method: fc.constantFrom('defer', 'stage', 'write', 'writeSync', 'flush', 'flushSync'),
  operation: fc.constantFrom('a', 'b', 'c', 'd'),
  /** Whether a commit is rejected first, which leaves the log usable. */
  isRejected: fc.boolean(),
})

test('a failure is reported once, with the operations that it held', async () => {
  const history = fc.tuple(fc.array(step, { maxLength: 8 }), fc.constantFrom('writeSync', 'write'))
  await fc.assert(
    fc.property(history, async ([steps, last]) => {
      const events: FailureEvent[] = []
      const observer = { onFailure: (event: FailureEvent) => void events.push(event) }
      const failpoints = new FailpointRegistry()
      const log = new MemoryLog({ observer, failpoints })
      const reported = () => events.splice(0).map(({ batch = [], reason }) => [reason, ...batch.toSorted()])
      const ops = [{ kind: 'setMeta', key: 'key', value: new Uint8Array(1) }] as const
      const [deferred, undurable] = [new Set<string>(), new Set<string>()]
      const writes: Promise<void>[] = []

      for (const { method, operation, isRejected } of steps) {
        if (isRejected) {
          // Without an errno, because the log would flush pending writes to free space, and retry.
          using _armed = failpoints.arm('log.commit.before', 'return')
          expect(() => log.writeSync(ops, { operation: 'rejected' })).toThrow()
          expect(reported()).toStrictEqual([['injected', ...[...deferred, 'rejected'].sort()]])
        }
        if (method === 'flush') await Promise.all([log.flush(), ...writes.splice(0)])
        else if (method === 'flushSync') log.flushSync()
        else if (method === 'write') writes.push(log.write(ops))
        else log[method](ops, { operation })
        if (method === 'defer') deferred.add(operation)
        else deferred.clear()
        if (method === 'flush' || method === 'flushSync' || method === 'writeSync') undurable.clear()
        else undurable.add(method === 'write' ? 'set_metadata' : operation)
      }

      log.disk.onCall = () => ({ kind: 'error', code: 'EIO' })
      const failing = (async () => log[last]([{ kind: 'append', entries: [new Uint8Array(1)] }]))()
      for (const outcome of await Promise.allSettled([...writes, failing, log.flush()]))
        if (outcome.status === 'rejected')
          reportFailure(observer, { log: 'log', store: 'replica', operation: 'apply', error: outcome.reason })
      expect(() => log.writeSync(ops, { operation: 'refused' })).toThrow('poisoned')
      log.close()
      expect(reported()).toStrictEqual([['io', ...[...undurable, 'append'].sort()]])
    }),
    propertyParameters(10),
  )
})
