/** An engine that keeps the length of its log in a variable appends all the time, and installs a snapshot. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { SharedJournal } from '../../../src/api/holdfast.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { accept, leaderSnapshot, type Storage } from './nodes.ts'

const engines = fc.record({
  seed: fc.nat(),
  delayTicks: fc.nat(3),
  isShared: fc.boolean(),
  waitsFor: fc.constantFrom('batch', 'flush', 'a second installation'),
  /** The promises through which the result of the installation reaches the engine. */
  hops: fc.nat(40),
})

test('no append comes between the move of the log and the result of the installation', async () => {
  const snapshot = await leaderSnapshot(1, 'x'.repeat(1000))
  const property = fc.property(engines, async ({ seed, delayTicks, isShared, waitsFor, hops }) => {
    const options = { fileSystem: new SimulatedDisk({ seed, delayTicks }), create: true }
    using journal = isShared ? SharedJournal.open('/node', options) : undefined
    using storage: Storage = journal
      ? PaxosStorage.openShared(journal, 'group', { create: true })
      : PaxosStorage.open('/node', options)
    accept(storage, 1, 'x', 0)
    let [length, isInstalled] = [1, false]
    async function install() {
      await storage.installSnapshot(...snapshot)
      for (let hop = 0; hop < hops; hop++) await Promise.resolve()
      isInstalled = true
    }
    async function append() {
      while (!isInstalled) {
        expect(storage.nextIndex).toBe(length++)
        const batch = storage.batch(() => storage.appendEntry('x'))
        if (waitsFor === 'flush') await storage.flush()
        else await (waitsFor === 'batch' ? batch : storage.installSnapshot(...snapshot))
      }
    }
    await Promise.all([install(), append()])
    expect(storage.nextIndex).toBe(1000)
  })
  await fc.assert(property, propertyParameters(100))
})
