/** Rules of state machines that no history shows: calls that overlap, entries that stop one, snapshots of others. */
import { deepEqual, equal, rejects } from 'node:assert/strict'
import type { SnapshotManifest, StateMachine } from 'holdfast/kv'
import {
  config,
  entriesFrom,
  noop,
  put,
  realEntry,
  type Step,
  viewOf,
} from '../subjects/state-machine-entries.ts'
import type { Bench } from './bench.ts'
import type { Rule } from './rules.ts'

async function started(bench: Bench): Promise<StateMachine> {
  const machine = await bench.another<StateMachine>()
  await machine.start()
  return machine
}

const apply = (machine: StateMachine, ...steps: readonly Step[]) =>
  machine.applyBatch(entriesFrom(machine.applied().index + 1, steps).map(realEntry))

/** Sends a snapshot, and puts it in use. */
async function transfer(from: StateMachine, to: StateMachine, manifest: SnapshotManifest): Promise<void> {
  const install = await to.beginInstall(manifest)
  const source = await from.openSnapshot(manifest.id)
  for await (const { block, bytes } of source.blocks()) await install.write(block, bytes)
  await source.close()
  await install.commit()
}

export const stateMachineRules: readonly Rule[] = [
  {
    ids: { 'state-machine': 'SM-READ-001' },
    rule: 'Keys are in the order of their bytes, and a prefix may be all 0xff.',
    async try(bench) {
      const machine = await started(bench)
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
    rule: 'An entry that contradicts what was applied, or cannot be decoded, stops the state machine. Nothing of its batch is applied.',
    async try(bench) {
      let machine = await started(bench)
      await apply(machine, noop)
      const [known, next] = entriesFrom(1, [noop, noop]).map(realEntry)
      for (const [error, ...batch] of [
        ['DivergenceError', { ...known, term: 2 }],
        ['UndecodableEntryError', next, { index: 3, term: 1, command: Buffer.from('garbage') }],
      ] as const) {
        await rejects(machine.applyBatch(batch as never), { name: error })
        equal(machine.state, 'failed')
        await machine.close()
        machine = await bench.store<StateMachine>()
        await machine.start()
        equal(machine.applied().index, 1)
      }
    },
  },
  {
    ids: { 'state-machine': 'SM-LIFE-004' },
    rule: 'A stopped state machine serves nothing until it is started again, and loses nothing.',
    async try(bench) {
      const machine = await started(bench)
      await apply(machine, put('k', 'v', 10))
      const view = viewOf(machine)
      await machine.stop()
      for (const call of [() => machine.applyBatch([]), async () => machine.scan({ limit: 1 })])
        await rejects(call, { name: 'NotServingError' })
      await machine.start()
      deepEqual(viewOf(machine), view)
    },
  },
  {
    ids: { 'state-machine': 'SM-BATCH-003' },
    rule: 'Batches that are given without waiting are applied in their order, and closing tears none apart.',
    async try(bench) {
      const machine = await started(bench)
      const batches = [1, 3, 5, 7].map((from) =>
        machine.applyBatch(entriesFrom(from, [put('k', `${from}`), put('l', `${from}`)]).map(realEntry)),
      )
      equal((await Promise.all(batches)).at(-1)?.applied.index, 8)
      const last = machine.applyBatch(entriesFrom(9, [put('k', '9'), put('l', '9')]).map(realEntry))
      last.catch(() => undefined)
      await machine.close()
      const again = await bench.store<StateMachine>()
      await again.start()
      const [{ value } = { value: '' }, other] = viewOf(again).rows
      deepEqual([value, again.applied().index], [other?.value, Number(value) + 1])
    },
  },
  {
    ids: { 'state-machine': 'SM-SNAP-001' },
    rule: 'A snapshot holds the state at the entry that it names, also when batches are applied while it is made.',
    async try(bench) {
      const machine = await started(bench)
      await apply(machine, put('a', '0'), config('m'))
      const making = machine.createSnapshot()
      making.catch(() => undefined)
      const views = new Map([[2, viewOf(machine)]])
      for (let number = 0; number < 9; number++) {
        await apply(machine, put('a', `${number}`), put(`k${number}`, 'v', 1000))
        views.set(machine.applied().index, viewOf(machine))
      }
      const manifest = await making
      const other = await started(bench)
      await transfer(machine, other, manifest)
      deepEqual(viewOf(other), views.get(manifest.applied.index))
    },
  },
  {
    ids: { 'state-machine': 'SM-SNAP-004' },
    rule: 'Of all snapshots the newest two are kept, and one that is being read until it was read.',
    async try(bench) {
      const machine = await started(bench)
      const made: SnapshotManifest[] = []
      let reading: AsyncIterable<unknown> | undefined
      for (const value of ['1', '2', '3', '4']) {
        await apply(machine, put('k', value))
        made.unshift(await machine.createSnapshot())
        reading ??= (await machine.openSnapshot(made[0]?.id ?? '')).blocks()
      }
      deepEqual(await machine.listSnapshots(), made.slice(0, 2))
      let blocks = 0
      for await (const _ of reading ?? []) blocks += 1
      equal(blocks, made.at(-1)?.checksums.length)
    },
  },
  {
    ids: { 'state-machine': 'SM-INSTALL-004' },
    rule: 'A snapshot is refused if it is old, of another history or cluster, or not what its manifest says.',
    async try(bench) {
      const [source, target] = [await started(bench), await started(bench)]
      await apply(source, put('a', '1'), noop)
      const manifest = await source.createSnapshot()
      const wrong = { ...manifest, applied: { ...manifest.applied, index: 9 } }
      await rejects(transfer(source, target, wrong), { kind: 'mismatch' })
      await rejects(target.beginInstall({ ...manifest, clusterId: 'another' }), { name: 'ForeignStateError' })
      await apply(target, put('a', '2'), noop)
      await rejects(target.beginInstall(manifest), { name: 'DivergenceError' })
      await apply(target, noop)
      await rejects(target.beginInstall(manifest), { kind: 'stale' })
      deepEqual([target.applied().index, target.state], [3, 'running'])
    },
  },
]
