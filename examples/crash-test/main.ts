/** Runs random histories on the store and on a model of it, and compares the two after each step. */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { SimulatedDisk } from 'holdfast/disk'
import { FailpointError, failpoints } from 'holdfast/failpoints'
import { FileStore } from './store.ts'

const keys = ['a', 'b']
const steps = fc.array(
  fc.oneof(
    fc.record({
      kind: fc.constantFrom('put', 'failed put', 'interrupted put'),
      key: fc.constantFrom(...keys),
      letter: fc.constantFrom('x', 'y', 'z'),
      // A value must span several sectors of 512 bytes, or a power failure can hardly tear it. A length shrinks
      // much faster than a long random string would.
      length: fc.nat(2000),
    }),
    fc.record({ kind: fc.constant('power failure') }),
  ),
)

await fc.assert(
  fc.property(steps, fc.noShrink(fc.nat()), async (history, seed) => {
    /** The values that the store has acknowledged. */
    const model = new Map<string, string>()
    let disk = new SimulatedDisk({ seed })
    let store = new FileStore(disk, '/')

    for (const step of history) {
      // A read or write may transfer fewer bytes than requested.
      disk.onCall = () => ({ kind: 'short' })
      const value = 'length' in step ? step.letter.repeat(step.length) : ''
      if (step.kind === 'put') {
        await store.put(step.key, value)
        model.set(step.key, value)
      } else if (step.kind === 'failed put') {
        failpoints.arm('store.before_rename', '1*throw')
        await assert.rejects(store.put(step.key, value), FailpointError)
      } else if (step.kind === 'interrupted put') {
        // The power fails before one of the system calls. The key may then have its old value or its new one.
        const crashes: SimulatedDisk[] = []
        disk.onCall = () => void crashes.push(disk.crash())
        await store.put(step.key, value)
        disk = crashes[seed % crashes.length] ?? assert.fail('The put made no system call')
        store = new FileStore(disk, '/')
        if ((await store.get(step.key)) === value) model.set(step.key, value)
      } else {
        disk = disk.crash()
        store = new FileStore(disk, '/')
      }
      for (const key of keys) assert.equal(await store.get(key), model.get(key))
    }
  }),
  { numRuns: 500 },
)
process.stdout.write('The store passed 500 histories.\n')
