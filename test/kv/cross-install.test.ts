/** Tests snapshot transfer between different backends. */
import { crc32 } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'
import { put } from '../../conformance/src/subjects/state-machine-entries.ts'
import type { KeyValueStore } from '../../src/kv/index.ts'
import { SeededRandom } from '../seeded-random.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import type { StateMachineAdapter } from './adapters.ts'
import { fileAdapter, lmdbAdapter } from './adapters.ts'
import { applyEntries, applySteps, computeDigest, transfer } from './expectations.ts'
import { LogGenerator } from './history.ts'

async function start({ create }: StateMachineAdapter): Promise<KeyValueStore> {
  const machine = create(temporaryDirectory())
  onTestFinished(() => machine.close())
  await machine.start()
  return machine
}

test('keeps digests equal after transferring a snapshot from LMDB to files and back', async () => {
  const log = new LogGenerator(new SeededRandom(61, 'across'), { index: 0, term: 0, clock: 0 })
  const first = await start(lmdbAdapter)
  const files = await start(fileAdapter)
  const last = await start(lmdbAdapter)
  await applyEntries(first, log.entries(120))
  const lmdbSnapshot = await first.createSnapshot()
  await transfer(first, files, lmdbSnapshot.id)
  const fileSnapshot = await files.createSnapshot()
  await transfer(files, last, fileSnapshot.id)
  expect(fileSnapshot.root).toBe(lmdbSnapshot.root)
  const more = log.entries(60)
  for (const machine of [first, files, last]) await applyEntries(machine, more)
  const digests = [await computeDigest(first), await computeDigest(files), await computeDigest(last)]
  expect(digests).toEqual([digests[0], digests[0], digests[0]])
})

test('keeps each block valid until the next is requested when reusing one buffer', async () => {
  const machine = await start(lmdbAdapter)
  await applySteps(
    machine,
    ['a', 'b', 'c', 'd'].map((letter) => put(letter, letter.repeat(700_000))),
  )
  const { id, checksums } = await machine.createSnapshot()
  await using source = await machine.openSnapshot(id)
  const buffers = new Set<ArrayBufferLike>()
  const found: number[] = []
  for await (const { bytes } of source.blocks(0, { reuseMemory: true })) {
    buffers.add(bytes.buffer)
    found.push(crc32(bytes))
  }
  expect(found).toEqual(checksums)
  expect([checksums.length, buffers.size]).toEqual([3, 1])
})
