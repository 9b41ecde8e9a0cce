/** Tests snapshot transfer between all backends. */
import { readdirSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { exportSnapshot } from '../../../conformance/src/holdfast/subjects/state-machine-driver.ts'
import { applyModelEntries, put } from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import { SeededRandom } from '../../../failpoints/index.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { backends, fileAdapter, startStore } from './adapters.ts'
import { applySteps, computeDigest, transfer } from './expectations.ts'
import { LogGenerator } from './history.ts'

describe.each(backends)('from $name', (sender) => {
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
    first.abort()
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
    expect(readdirSync(directory).join()).not.toMatch(/checkpoint|gen-0+[2-9]/)
  })

  test('a snapshot yields the same bytes repeatedly and concurrently, while the state changes', async () => {
    const source = await startStore(sender)
    await applySteps(
      source,
      ['a', 'b', 'c'].map((key) => put(key, key.repeat(700_000))),
    )
    const { image } = await exportSnapshot(source)
    const { data, isRepeatable } = await source.snapshot()
    const changes = ['a', 'b'].map((key) => ({ kind: 'delete', key: Buffer.from(key) }) as const)
    const read = async (): Promise<boolean> => {
      const chunks: Buffer[] = []
      for await (const chunk of data) {
        await source.execute(changes)
        chunks.push(Buffer.from(chunk))
      }
      return compareBytes(Buffer.concat(chunks), image) === 0
    }
    expect([isRepeatable, await read(), ...(await Promise.all([read(), read()]))]).toEqual(
      Array(4).fill(true),
    )
  })

  test('closing interrupts a snapshot that was never released', async () => {
    const [source, target] = [await startStore(sender), await startStore(fileAdapter)]
    const { data, at } = await source.snapshot()
    await source.close()
    await expect(target.restore(data, at)).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})
