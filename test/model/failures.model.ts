/** Compares the failure that a log reports with a model of the operations that are not durable yet. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { type FailureEvent, reportFailure } from '../../src/base/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { propertyParameters } from '../property-parameters.ts'

const step = fc.record({
  method: fc.constantFrom('defer', 'apply', 'write', 'commit', 'sync', 'flush'),
  operation: fc.constantFrom('a', 'b', 'c', 'd'),
  /** Whether a commit is rejected first, which leaves the log usable. */
  isRejected: fc.boolean(),
})

test('a failure is reported once, with the operations that it held', async () => {
  const history = fc.tuple(fc.array(step, { maxLength: 8 }), fc.constantFrom('commit', 'write'))
  await fc.assert(
    fc.asyncProperty(history, async ([steps, last]) => {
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
          expect(() => log.commit(ops, 'rejected')).toThrow()
          expect(reported()).toStrictEqual([['injected', ...[...deferred, 'rejected'].sort()]])
        }
        if (method === 'sync') await Promise.all([log.sync(), ...writes.splice(0)])
        else if (method === 'flush') log.flush()
        else if (method === 'write') writes.push(log.write(ops, operation))
        else log[method](ops, operation)
        if (method === 'defer') deferred.add(operation)
        else deferred.clear()
        if (method === 'sync' || method === 'flush' || method === 'commit') undurable.clear()
        else undurable.add(operation)
      }

      log.disk.onCall = () => ({ kind: 'error', code: 'EIO' })
      const failing = (async () => log[last](ops, 'last'))()
      for (const outcome of await Promise.allSettled([...writes, failing, log.sync()]))
        if (outcome.status === 'rejected')
          reportFailure(observer, { log: 'log', store: 'replica', operation: 'apply', error: outcome.reason })
      expect(() => log.commit(ops, 'refused')).toThrow('poisoned')
      log.close()
      expect(reported()).toStrictEqual([['io', ...[...undurable, 'last'].sort()]])
    }),
    propertyParameters(10),
  )
})
