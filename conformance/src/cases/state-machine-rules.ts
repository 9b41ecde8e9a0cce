/**
 * State machine rules that histories cannot express, such as concurrency, fatal entries and bad snapshots.
 */
import { deepEqual, equal, rejects } from 'node:assert/strict'
import type { KeyValueStore, SnapshotManifest } from 'holdfast/kv'
import {
  type CommandStep,
  config,
  entriesFrom,
  noop,
  put,
  readModelView,
  realEntry,
} from '../subjects/state-machine-entries.ts'
import type { Fixture } from './fixture.ts'
import type { Rule } from './rules.ts'

async function startMachine(fixture: Fixture): Promise<KeyValueStore> {
  const machine = await fixture.createStore<KeyValueStore>()
  await machine.start()
  return machine
}

const apply = (machine: KeyValueStore, ...steps: readonly CommandStep[]) =>
  machine.applyBatch(entriesFrom(machine.applied().index + 1, steps).map(realEntry))

/** Copies a snapshot to another state machine and installs it. */
async function transfer(from: KeyValueStore, to: KeyValueStore, manifest: SnapshotManifest): Promise<void> {
  const install = await to.beginInstall(manifest)
  const source = await from.openSnapshot(manifest.id)
  for await (const { block, bytes } of source.blocks()) await install.write(block, bytes)
  await source.close()
  await install.commit()
}

export const stateMachineRules: readonly Rule[] = [
  {
    ids: { 'state-machine': 'SM-READ-001' },
    rule: 'Keys are sorted bytewise, and a scan prefix may consist entirely of 0xff.',
    async run(fixture) {
      const machine = await startMachine(fixture)
      const keys = ['00', '0000', '61', 'fe', 'ff', 'ff00', 'ffff'].map((hex) => Buffer.from(hex, 'hex'))
      const commands = keys.map((key) => ({ kind: 'put', key, value: key }) as const).reverse()
      await machine.applyBatch(commands.map((command, at) => ({ index: at + 1, term: 1, command })))
      const found = (options: object) =>
        machine.scan({ limit: 9, ...options }).items.map(([key]) => Buffer.from(key))
      deepEqual([found({}), found({ prefix: Uint8Array.of(0xff) })], [keys, keys.slice(4)])
    },
  },
  {
    ids: { 'state-machine': 'SM-AGAIN-003' },
    rule: 'A divergent or undecodable entry stops the state machine, and none of its batch is applied.',
    async run(fixture) {
      let machine = await startMachine(fixture)
      await apply(machine, noop)
      const [known, next] = entriesFrom(1, [noop, noop]).map(realEntry)
      for (const [error, ...batch] of [
        ['DivergenceError', { ...known, term: 2 }],
        ['UndecodableEntryError', next, { index: 3, term: 1, command: Buffer.from('garbage') }],
      ] as const) {
        await rejects(machine.applyBatch(batch as never), { name: error })
        equal(machine.state, 'failed')
        await machine.close()
        machine = await fixture.openStore<KeyValueStore>()
        await machine.start()
        equal(machine.applied().index, 1)
      }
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
      for (const call of [() => machine.applyBatch([]), async () => machine.scan({ limit: 1 })])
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
        machine.applyBatch(entriesFrom(from, [put('k', `${from}`), put('l', `${from}`)]).map(realEntry)),
      )
      equal((await Promise.all(batches)).at(-1)?.applied.index, 8)
      const last = machine.applyBatch(entriesFrom(9, [put('k', '9'), put('l', '9')]).map(realEntry))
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
      await apply(machine, put('a', '0'), config('m'))
      const creating = machine.createSnapshot()
      creating.catch(() => undefined)
      const views = new Map([[2, readModelView(machine)]])
      for (let number = 0; number < 9; number++) {
        await apply(machine, put('a', `${number}`), put(`k${number}`, 'v', 1000))
        views.set(machine.applied().index, readModelView(machine))
      }
      const manifest = await creating
      const other = await startMachine(fixture)
      await transfer(machine, other, manifest)
      deepEqual(readModelView(other), views.get(manifest.applied.index))
    },
  },
  {
    ids: { 'state-machine': 'SM-SNAP-004' },
    rule: 'The two newest snapshots are retained. An older one stays readable while it is open.',
    async run(fixture) {
      const machine = await startMachine(fixture)
      const manifests: SnapshotManifest[] = []
      let reading: AsyncIterable<unknown> | undefined
      for (const value of ['1', '2', '3', '4']) {
        await apply(machine, put('k', value))
        manifests.unshift(await machine.createSnapshot())
        reading ??= (await machine.openSnapshot(manifests[0]?.id ?? '')).blocks()
      }
      deepEqual(await machine.listSnapshots(), manifests.slice(0, 2))
      let blocks = 0
      for await (const _ of reading ?? []) blocks += 1
      equal(blocks, manifests.at(-1)?.checksums.length)
    },
  },
  {
    ids: { 'state-machine': 'SM-INSTALL-004' },
    rule: 'A snapshot is rejected if it is stale, divergent, from another cluster, or inconsistent with its manifest.',
    async run(fixture) {
      const [source, target] = [await startMachine(fixture), await startMachine(fixture)]
      await apply(source, put('a', '1'), noop)
      const manifest = await source.createSnapshot()
      const mismatched = { ...manifest, applied: { ...manifest.applied, index: 9 } }
      await rejects(transfer(source, target, mismatched), { kind: 'mismatch' })
      await rejects(target.beginInstall({ ...manifest, clusterId: 'another' }), {
        name: 'StateIdentityMismatchError',
      })
      await apply(target, put('a', '2'), noop)
      await rejects(target.beginInstall(manifest), { name: 'DivergenceError' })
      await apply(target, noop)
      await rejects(target.beginInstall(manifest), { kind: 'stale' })
      deepEqual([target.applied().index, target.state], [3, 'running'])
    },
  },
]
