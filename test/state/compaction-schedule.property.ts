/** Compares `Applier.isCompactionDue` with the rule in docs/applying.md, across failures, installations and restarts. */
import { buffer } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../src/api/disk.ts'
import { FailpointRegistry } from '../../src/api/failpoints.ts'
import { bytesCodec } from '../../src/api/holdfast.ts'
import { RaftStorage, type SnapshotInfo } from '../../src/api/raft.ts'
import { Applier, type StateMachine, type StoredPosition } from '../../src/api/state-machine.ts'
import { assertReaching, propertyParameters } from '../support/property-parameters.ts'

const minCompactionBytes = 1000
const origin: StoredPosition = { index: 0, term: 0, time: 0 }

class Node {
  disk = new SimulatedDisk()
  readonly failpoints = new FailpointRegistry()
  storage!: RaftStorage
  applier!: Applier<Uint8Array, void>
  stateBytes = 0
  #stored = origin

  /** @param isOnDisk Whether the machine resumes where it was. Otherwise it starts from the snapshot. */
  async open(isOnDisk: boolean): Promise<void> {
    const { disk: fileSystem, failpoints } = this
    const store = (at: StoredPosition) => {
      this.#stored = at
    }
    const machine: StateMachine<Uint8Array, void> = {
      codec: bytesCodec,
      applyBatch(commands, through) {
        store(through)
        return commands.map(() => undefined)
      },
      snapshot: () => ({ data: new Uint8Array(this.stateBytes) }),
      restore: (data, at) => buffer(data).then(() => store(at)),
      disk: isOnDisk ? { open: () => this.#stored, flush() {}, close() {} } : undefined,
    }
    this.storage = RaftStorage.open('/node', { fileSystem, failpoints, create: true, segmentBytes: 65_536 })
    this.applier = (await Applier.open(this.storage, machine, { minCompactionBytes })).applier
  }

  /** Returns the size that the entry counts as. */
  async commit(term: number, commandBytes: number | undefined) {
    const index = this.storage.log.lastIndex + 1
    const data =
      commandBytes === undefined ? undefined : this.applier.encode(new Uint8Array(commandBytes)).data
    const entry = data
      ? ({ index, term, kind: 'command', data } as const)
      : ({ index, term, kind: 'noop' } as const)
    await this.storage.save({ hardState: { currentTerm: term, votedFor: 1 }, entries: [entry] })
    await this.applier.apply(entry)
    return (data?.length ?? 0) + 64
  }
}

const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('command' as const), bytes: fc.nat(700) }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('elections' as const), count: fc.constantFrom(1, 50, 99) }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constantFrom('compact' as const, 'fail' as const, 'install' as const),
      bytes: fc.nat(2500),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('restart' as const) }) },
)

test('a compaction is due by the size of the snapshot, the floor and the terms', async () => {
  const unreached = new Set(['due by size', 'due by terms', 'held by the snapshot', 'held by a failure'])
  const property = fc.property(
    fc.array(step, { maxLength: 25, size: 'max' }),
    fc.boolean(),
    async (steps, isOnDisk) => {
      const node = new Node()
      await node.open(isOnDisk)
      let [term, logBytes] = [1, await node.commit(1, undefined)]
      let snapshot = { logBytes: 0, term: 0, bytes: 0 }
      let failure: { logBytes: number; term: number } | undefined
      const noteSnapshot = ({ bytes }: { bytes: number }) => {
        snapshot = { logBytes, term, bytes }
        failure = undefined
      }
      for (const each of steps) {
        if (each.kind === 'command') logBytes += await node.commit(term, each.bytes)
        else if (each.kind === 'elections') {
          term += each.count
          logBytes += await node.commit(term, undefined)
        } else if (each.kind === 'restart') {
          await node.applier.close()
          await node.open(isOnDisk)
          await node.applier.apply(node.storage.log.lastLogId)
          failure = undefined
        } else if (each.kind === 'install') {
          const leader = Object.assign(new Node(), { stateBytes: each.bytes })
          await leader.open(false)
          while (leader.storage.log.lastIndex <= node.storage.log.lastIndex)
            await leader.commit(term, undefined)
          const info = (await leader.applier.compact()) as SnapshotInfo
          await node.storage.installSnapshot(info, leader.storage.snapshots.open(info.id))
          await node.applier.apply(info)
          noteSnapshot(info)
        } else {
          node.stateBytes = each.bytes
          if (each.kind === 'fail') node.failpoints.arm('snapshot.write', 'return(ENOSPC)')
          const compacted = node.applier.compact()
          expect(node.applier.isCompactionDue()).toBe(false)
          await compacted.then(
            (info) => noteSnapshot(info ?? snapshot),
            () => (failure = { logBytes, term }),
          )
          node.failpoints.disarm('snapshot.write')
        }
        const hasFloor = logBytes - snapshot.logBytes >= minCompactionBytes
        const hasSize = hasFloor && logBytes - snapshot.logBytes >= snapshot.bytes
        const hasTerms = term - snapshot.term >= 100
        const isHeld =
          failure !== undefined &&
          logBytes - failure.logBytes < minCompactionBytes &&
          term - failure.term < 100
        expect(node.applier.isCompactionDue()).toBe((hasSize || hasTerms) && !isHeld)
        if (hasSize !== hasTerms)
          unreached.delete(isHeld ? 'held by a failure' : hasSize ? 'due by size' : 'due by terms')
        else if (hasFloor && !hasSize) unreached.delete('held by the snapshot')
      }
      await node.applier.close()
      expect(node.applier.isCompactionDue()).toBe(false)
    },
  )
  await assertReaching(property, propertyParameters(15), () => [...unreached])
})

test.each([{ minCompactionBytes: 0 }, { minCompactionBytes: '1000' }, { snapshotAfterEntries: 10 }])(
  'refuses the options %o, and leaves the storage open',
  async (options) => {
    using storage = RaftStorage.open('/node', { fileSystem: new SimulatedDisk(), create: true })
    const machine = { applyBatch: () => [], snapshot: () => ({ data: [] }), restore() {} }
    await expect(Applier.open(storage, machine, options as never)).rejects.toMatchObject({
      argument: Object.keys(options)[0],
    })
    await Applier.open(storage, machine)
  },
)
