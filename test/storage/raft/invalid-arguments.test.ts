import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { oddValues } from '../../support/odd-values.ts'
import { nodeWith } from './fixtures.ts'

const calls: Readonly<Record<string, (node: RaftStorage, invalid: never) => unknown>> = {
  'save()': (node, invalid) => node.save(invalid),
  'saveSync()': (node, invalid) => node.saveSync(invalid),
  'saveSync({ hardState })': (node, invalid) => node.saveSync({ hardState: invalid ?? null }),
  'saveSync({ snapshot })': (node, invalid) => node.saveSync({ snapshot: invalid ?? null }),
  'saveSync({ entries })': (node, invalid) => node.saveSync({ entries: invalid ?? null }),
  'log.appendSync()': (node, invalid) => node.log.appendSync(invalid),
  'log.appendSync([entry])': (node, invalid) => node.log.appendSync([invalid]),
  'log.replaceSuffixSync()': (node, invalid) => node.log.replaceSuffixSync(4, invalid),
  'log.truncateSync()': (node, invalid) => node.log.truncateSync(invalid),
  'log.purge()': (node, invalid) => node.log.purge(invalid),
  'installSnapshot()': (node, invalid) => node.installSnapshot(invalid, Uint8Array.of(1)),
  'recover()': (node, invalid) => node.recover({ abort: invalid ?? true } as never),
  'log.match()': (node, invalid) => node.log.match(invalid),
  'log.term()': (node, invalid) => node.log.term(invalid),
  'log.entry()': (node, invalid) => node.log.entry(invalid),
  'log.entries()': (node, invalid) => node.log.entries(1, invalid),
  'compact()': (node, invalid) => node.compact(invalid, Uint8Array.of(1)),
  'snapshots.retain()': (node, invalid) => node.snapshots.retain(invalid),
  'new RaftStorage()': (_, invalid) => new RaftStorage(invalid),
  'new RaftStorage({ log })': () => new RaftStorage({ log: new MemoryLog() } as never),
}

test.each(Object.entries(calls))('%s rejects invalid arguments without changing state', async (_, call) => {
  const node = nodeWith([1, 1, 2], 2)
  const before = [node.log.lastLogId, node.hardState]
  for (const invalid of oddValues)
    await expect((async () => call(node, invalid as never))(), String(invalid)).rejects.toThrow(
      InvalidArgumentError,
    )
  expect([node.log.lastLogId, node.hardState]).toEqual(before)
  expect((await node.crash().recover()).hardState).toEqual(before[1])
})

test('open() rejects an invalid path', () => {
  for (const invalid of oddValues.filter((value) => value !== 'text')) {
    expect(() => RaftStorage.open(invalid as never)).toThrow(InvalidArgumentError)
    expect(() => SnapshotStore.open(invalid as never)).toThrow(InvalidArgumentError)
  }
})
