import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  applyModelEntries,
  at,
  bytes,
  noop,
  put,
  remove,
  touch,
} from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import { FailpointRegistry, SeededRandom } from '../../../failpoints/index.ts'
import { PoisonedError } from '../../../src/base/index.ts'
import type { WatchEvent } from '../../../src/state/kv/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { backends, fileAdapter, startStore } from './adapters.ts'
import { applySteps, transfer } from './expectations.ts'
import { LogGenerator } from './history.ts'
import { takeEvents } from './watch-events.ts'

test.each(backends)('$name reports copies of the changes under a prefix, in order', async (adapter) => {
  const machine = await startStore(adapter)
  await applySteps(machine, [put('a1', 'x'), put('b', 'x')])
  const events = machine.watch(bytes('a'))
  expect(await takeEvents(events, 1)).toEqual(['2 reset a1=x'])
  await applySteps(machine, [
    put('a2', 'y', 5),
    touch('a1', 99),
    remove('b'),
    remove('a3'),
    at(5, put('a2', 'z')),
    remove('a1'),
  ])
  expect(await takeEvents(events, 4)).toEqual(['3 put a2=y', '6 expire a2', '7 put a2=z', '8 delete a1'])
})

test('drops the queue of a watcher that stops reading, without affecting others', async () => {
  const machine = await startStore(fileAdapter)
  const watch = () => machine.watch(bytes(''), { maxBufferBytes: 25_000 })
  const [idle, busy] = [watch(), watch()]
  await Promise.all([idle.next(), busy.next()])
  for (const value of [...Array(3).fill('v'.repeat(10_000)), 'last']) {
    await applySteps(machine, [put('k', value)])
    expect((await busy.next()).value).toMatchObject({ kind: 'put' })
  }
  expect(await takeEvents(idle, 1)).toEqual(['4 reset k=last'])
  await applySteps(machine, [remove('k')])
  expect(await takeEvents(idle, 1)).toEqual(['5 delete k'])
})

test('wakes a waiting consumer with a reset after a restore', async () => {
  const [source, machine] = [await startStore(fileAdapter), await startStore(fileAdapter)]
  const taken = takeEvents(machine.watch(bytes('')), 2)
  await applySteps(source, [put('k', 'v')])
  await transfer(source, machine)
  expect(await taken).toEqual(['0 reset', '1 reset k=v'])
})

test('does not repeat a batch that was being written at the time of the reset', async () => {
  const failpoints = new FailpointRegistry()
  const machine = await startStore(fileAdapter, { failpoints })
  let taken: Promise<string[]> | undefined
  failpoints.arm('state.apply.after', () => {
    taken ??= takeEvents(machine.watch(bytes('')), 2)
  })
  await applySteps(machine, [put('k', 'v')])
  await applySteps(machine, [remove('k')])
  expect(await taken).toEqual(['1 reset k=v', '2 delete k'])
})

test('throws on an abort and on a failure of the store', async () => {
  const failpoints = new FailpointRegistry()
  const machine = await startStore(fileAdapter, { failpoints })
  const stop = new AbortController()
  const aborted = takeEvents(machine.watch(bytes(''), { signal: stop.signal }), 2)
  const failed = takeEvents(machine.watch(bytes('')), 2).catch((error) => error)
  await setImmediate()
  stop.abort(new Error('enough'))
  await expect(aborted).rejects.toThrow('enough')
  failpoints.arm('state.apply.after', 'return(EIO)')
  await expect(applySteps(machine, [noop])).rejects.toMatchObject({ inDoubt: true })
  expect(await failed).toBeInstanceOf(PoisonedError)
})

/** Rebuilds the contents from events, pausing at random, until the key `end` appears. */
async function mirror(events: AsyncIterable<WatchEvent>, random: SeededRandom): Promise<Map<string, string>> {
  let contents = new Map<string, string>()
  for await (const event of events) {
    if (event.kind === 'reset')
      contents = new Map(event.entries.map(({ key, value }) => [`${key}`, `${value}`]))
    else if (event.kind === 'put') {
      expect(contents.has(`${event.key}`)).toBe(event.createRevision < event.revision)
      contents.set(`${event.key}`, `${event.value}`)
    } else expect(contents.delete(`${event.key}`)).toBe(true)
    if (contents.has('end')) break
    if (random.chance(0.2)) await setImmediate()
  }
  return contents
}

test.each(backends)('the events of $name reproduce its contents at any buffer size', async (adapter) => {
  const machine = await startStore(adapter)
  const property = fc.property(fc.nat(), fc.constantFrom(1, 5000, 1e9), async (seed, maxBufferBytes) => {
    await machine.reset()
    const random = new SeededRandom(seed)
    const log = new LogGenerator(random, { index: 0, term: 0, clock: 0 })
    const write = async (): Promise<void> => {
      for (let batch = 0; batch < 30; batch++) {
        await applyModelEntries(machine, log.entries(random.integer(1, 6)))
        if (random.chance(0.5)) await setImmediate()
      }
      await applySteps(machine, [{ kind: 'quota', quotaBytes: 0 }, put('end', '')])
    }
    const [contents] = await Promise.all([
      mirror(machine.watch(bytes(''), { maxBufferBytes }), random),
      write(),
    ])
    const { items } = machine.scan({ limit: 99 })
    expect(contents).toEqual(
      new Map(items.map(([key, { value }]) => [`${Buffer.from(key)}`, `${Buffer.from(value)}`])),
    )
  })
  await fc.assert(property, propertyParameters(10))
})

test('a reset has every entry, even if they exceed a page of a scan', async () => {
  const machine = await startStore(fileAdapter)
  const value = Buffer.alloc(3 * 2 ** 20)
  await machine.execute(['a', 'b'].map((key) => ({ kind: 'put', key: Buffer.from(key), value })))
  const { value: event } = await machine.watch(new Uint8Array()).next()
  expect(event?.kind === 'reset' && event.entries.map(({ key }) => `${key}`)).toEqual(['a', 'b'])
})
