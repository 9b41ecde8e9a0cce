import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../src/base/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { RaftStorage, SnapshotStore } from '../../src/raft/index.ts'
import { oddValues } from '../odd-values.ts'
import { nodeWith } from './node-directory.ts'

const calls: Readonly<Record<string, (node: RaftStorage, odd: never) => unknown>> = {
  'save()': (node, odd) => node.save(odd),
  'saveSync()': (node, odd) => node.saveSync(odd),
  'saveSync() of a hard state': (node, odd) => node.saveSync({ hardState: odd ?? null }),
  'saveSync() of a snapshot': (node, odd) => node.saveSync({ snapshot: odd ?? null }),
  'saveSync() of entries': (node, odd) => node.saveSync({ entries: odd ?? null }),
  'hardState.save()': (node, odd) => node.hardState.save(odd),
  'hardState.saveWith()': (node, odd) => node.hardState.saveWith(undefined, odd),
  'log.append()': (node, odd) => node.log.append(odd),
  'log.append() of an entry': (node, odd) => node.log.append([odd]),
  'log.replaceSuffix()': (node, odd) => node.log.replaceSuffix(4, odd),
  'log.truncate()': (node, odd) => node.log.truncate(odd),
  'log.purge()': (node, odd) => node.log.purge(odd),
  'log.installSnapshot()': (node, odd) => node.log.installSnapshot(odd),
  'log.match()': (node, odd) => node.log.match(odd),
  'log.term()': (node, odd) => node.log.term(odd),
  'log.entry()': (node, odd) => node.log.entry(odd),
  'log.entries()': (node, odd) => node.log.entries(1, odd),
  'createSnapshot()': (node, odd) => node.createSnapshot(odd),
  'snapshots.retain()': (node, odd) => node.snapshots.retain(odd),
  'new RaftStorage()': (_, odd) => new RaftStorage(odd),
  'new RaftStorage() of a log alone': () => new RaftStorage({ log: new MemoryLog() } as never),
}

test.each(Object.entries(calls))(
  '%s refuses what is no argument of it, and changes nothing',
  async (_, call) => {
    const node = nodeWith([1, 1, 2], 2)
    const before = [node.log.lastLogId, node.hardState.load()]
    for (const odd of oddValues)
      await expect((async () => call(node, odd as never))(), String(odd)).rejects.toThrow(
        InvalidArgumentError,
      )
    expect([node.log.lastLogId, node.hardState.load()]).toEqual(before)
    expect((await node.crash().recover()).hardState).toEqual(before[1])
  },
)

test('open() refuses what is no path', () => {
  for (const odd of oddValues.filter((value) => value !== 'text')) {
    expect(() => RaftStorage.open(odd as never)).toThrow(InvalidArgumentError)
    expect(() => SnapshotStore.open(odd as never)).toThrow(InvalidArgumentError)
  }
})
