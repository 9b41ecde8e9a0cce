/** Tests snapshot transfer between all backends and formats. */
import { existsSync, mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { exportSnapshot } from '../../conformance/src/holdfast/subjects/state-machine-driver.ts'
import { applyModelEntries, put } from '../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { FileStateMachine } from '../../src/kv/index.ts'
import { SeededRandom } from '../seeded-random.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { backends, fileAdapter, lmdbAdapter, lmdbStreamAdapter, startStore } from './adapters.ts'
import { applySteps, computeDigest, transfer } from './expectations.ts'
import { LogGenerator } from './history.ts'

describe.each([...backends, lmdbStreamAdapter])('from $name', (sender) => {
  test.each(backends)('to $name: is durable and keeps the owner of the receiver', async (receiver) => {
    const log = new LogGenerator(new SeededRandom(61, 'across'), { index: 0, term: 0, clock: 0 })
    const source = await startStore(sender)
    await applyModelEntries(source, log.entries(120))
    const directory = temporaryDirectory()
    await using first = receiver.create(directory)
    await first.disk.open({ storeId: 'receiver' })
    await applySteps(first, [put('replaced', 'v', 1)])
    expect(first.nextDeadline()).toBe(1)
    await transfer(source, first)
    expect(first.nextDeadline()).toBe(source.nextDeadline())
    first.simulateCrash()
    await using target = receiver.create(directory)
    expect(await target.disk.open({ storeId: 'receiver' })).toEqual(source.applied())
    expect(await computeDigest(target)).toEqual(await computeDigest(source))
    const more = log.entries(60)
    expect(await applyModelEntries(target, more)).toEqual(await applyModelEntries(source, more))
    expect(await computeDigest(target)).toEqual(await computeDigest(source))
  })

  test.each(backends)('to $name: keeps the old state and no files after a failure', async (receiver) => {
    const directory = temporaryDirectory()
    const [source, target] = [await startStore(sender), await startStore(receiver, {}, directory)]
    await applySteps(source, [put('k', 'original')])
    await applySteps(target, [put('k', 'old')])
    const before = await computeDigest(target)
    const { at, image } = await exportSnapshot(source)
    const corrupt = Buffer.from(image).toString('latin1').replaceAll('original', 'modified')
    await expect(target.restore([Buffer.from(corrupt, 'latin1')], at)).rejects.toMatchObject({
      kind: 'corrupt',
    })
    // The snapshot store reports a wrong SHA-256 only at the end of the stream.
    const failsAtEnd = function* () {
      yield image
      throw new Error('unverified')
    }
    await expect(target.restore(failsAtEnd(), at)).rejects.toThrow('unverified')
    expect(await computeDigest(target)).toEqual(before)
    expect(readdirSync(directory).join()).not.toMatch(/import|checkpoint|gen-0+[2-9]/)
  })

  test('closing interrupts a snapshot that was never released', async () => {
    const [source, target] = [await startStore(sender), await startStore(fileAdapter)]
    const { data, at } = await source.snapshot()
    await source.close()
    await expect(target.restore(data, at)).rejects.toMatchObject({ code: 'HOLDFAST_LOG_CLOSED' })
  })
})

test('restores a native image of many rows to a simulated disk', async () => {
  const source = await startStore(lmdbAdapter)
  await applySteps(
    source,
    Array.from({ length: 2500 }, (_, number) => put(`k${number}`, 'v')),
  )
  await using target = new FileStateMachine('/state', { create: true, fileSystem: new SimulatedDisk() })
  await target.start()
  await transfer(source, target)
  expect(await computeDigest(target)).toEqual(await computeDigest(source))
})

test('removes a native image that a crash left in a file store', async () => {
  const directory = temporaryDirectory()
  await (await startStore(fileAdapter, {}, directory)).close()
  mkdirSync(join(directory, 'import', 'gen-00000001'), { recursive: true })
  await startStore(fileAdapter, {}, directory)
  expect(existsSync(join(directory, 'import'))).toBe(false)
})
