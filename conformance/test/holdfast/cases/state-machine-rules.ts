/**
 * State machine rules that histories cannot express, such as concurrency, malformed commands and bad
 * snapshots.
 */

import { deepEqual, equal, rejects } from 'node:assert/strict'
import type { KeyValueStore } from 'holdfast/kv'
import { exportSnapshot } from '../../../src/holdfast/subjects/state-machine-driver.ts'
import {
  applyModelEntries,
  type CommandStep,
  entriesFrom,
  noop,
  put,
  readModelView,
} from '../../../src/holdfast/subjects/state-machine-entries.ts'
import type { Fixture } from './fixture.ts'
import type { Rule } from './rules.ts'

async function startMachine(fixture: Fixture): Promise<KeyValueStore> {
  const machine = await fixture.createStore<KeyValueStore>()
  await machine.start()
  return machine
}

const apply = (machine: KeyValueStore, ...steps: readonly CommandStep[]) =>
  applyModelEntries(machine, entriesFrom(machine.applied().index + 1, steps))

export const stateMachineRules: readonly Rule[] = [
  {
    ids: { 'state-machine': 'SM-READ-001' },
    rule: 'Keys are sorted bytewise, and a scan prefix may consist entirely of 0xff.',
    async run(fixture) {
      const machine = await startMachine(fixture)
      const keys = ['00', '0000', '61', 'fe', 'ff', 'ff00', 'ffff'].map((hex) => Buffer.from(hex, 'hex'))
      const commands = keys.map((key) => ({ kind: 'put', key, value: key }) as const).reverse()
      await machine.execute(commands)
      const found = (options: object) =>
        machine.scan({ limit: 9, ...options }).items.map(([key]) => Buffer.from(key))
      deepEqual([found({}), found({ prefix: Uint8Array.of(0xff) })], [keys, keys.slice(4)])
    },
  },
  {
    ids: { 'state-machine': 'SM-AGAIN-003' },
    rule: 'An undecodable command yields a result code, and the rest of its batch is applied.',
    async run(fixture) {
      const machine = await startMachine(fixture)
      const results = await machine.execute([machine.codec.decode(Buffer.from('garbage')), { kind: 'noop' }])
      deepEqual([...results.map(({ code }) => code), machine.state], ['MALFORMED', 'OK', 'running'])
    },
  },
  {
    ids: { 'state-machine': 'SM-LIFE-004' },
    rule: 'A stopped state machine rejects calls until it is restarted, and keeps its state.',
    async run(fixture) {
      const machine = await startMachine(fixture)
      await apply(machine, put('k', 'v', 10))
      const view = readModelView(machine)
      await machine.stop()
      for (const call of [() => machine.execute([]), async () => machine.scan({ limit: 1 })])
        await rejects(call, { name: 'NotServingError' })
      await machine.start()
      deepEqual(readModelView(machine), view)
    },
  },
  {
    ids: { 'state-machine': 'SM-BATCH-003' },
    rule: 'Concurrent batches are applied in submission order, and closing never leaves one partially applied.',
    async run(fixture) {
      const machine = await startMachine(fixture)
      const batches = [1, 3, 5, 7].map((from) =>
        applyModelEntries(machine, entriesFrom(from, [put('k', `${from}`), put('l', `${from}`)])),
      )
      equal((await Promise.all(batches)).at(-1)?.at(-1)?.revision, 8)
      const last = applyModelEntries(machine, entriesFrom(9, [put('k', '9'), put('l', '9')]))
      last.catch(() => undefined)
      await machine.close()
      const reopened = await fixture.openStore<KeyValueStore>()
      await reopened.start()
      const [{ value } = { value: '' }, other] = readModelView(reopened).rows
      deepEqual([value, reopened.applied().index], [other?.value, Number(value) + 1])
    },
  },
  {
    ids: { 'state-machine': 'SM-SNAP-001' },
    rule: 'A snapshot captures the state at its index, even if batches are applied concurrently.',
    async run(fixture) {
      const machine = await startMachine(fixture)
      await apply(machine, put('a', '0'), noop)
      const view = readModelView(machine)
      const { at, data, release } = await machine.snapshot()
      for (let number = 0; number < 9; number++) {
        await apply(machine, put('a', `${number}`), put(`k${number}`, 'v', 1000))
        await machine.flush()
      }
      const other = await startMachine(fixture)
      await other.restore(data, at).finally(release)
      deepEqual(readModelView(other), view)
    },
  },
  {
    ids: { 'state-machine': 'SM-INSTALL-004' },
    rule: 'A snapshot is rejected without effect if it has another position or a corrupt value.',
    async run(fixture) {
      const [source, target] = [await startMachine(fixture), await startMachine(fixture)]
      await apply(source, put('a', 'original'), noop)
      await apply(target, put('a', '2'))
      const view = readModelView(target)
      const { at, image } = await exportSnapshot(source)
      await rejects(target.restore([image], { ...at, index: 9 }), { kind: 'mismatch' })
      const corrupt = Buffer.from(image).toString('latin1').replaceAll('original', 'modified')
      await rejects(target.restore([Buffer.from(corrupt, 'latin1')], at), { kind: 'corrupt' })
      deepEqual(readModelView(target), view)
    },
  },
]
