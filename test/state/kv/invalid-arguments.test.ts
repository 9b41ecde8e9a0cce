import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { type Command, encodeCommand, type KeyValueStore } from '../../../src/state/kv/index.ts'
import { oddValues } from '../../support/odd-values.ts'
import { backends, fileAdapter, startStore } from './adapters.ts'

const noop: Command = { kind: 'noop' }
const entry = (index: number) => ({ index, term: 1, time: 0, revision: index, command: noop })

const calls: Readonly<Record<string, (machine: KeyValueStore, invalid: never) => unknown>> = {
  'applyBatch()': (machine, invalid) => machine.applyBatch(invalid, entry(1)),
  'applyBatch() with one bad command': (machine, invalid) =>
    machine.applyBatch([entry(1), invalid], entry(2)),
  'applyBatch() with a bad position': (machine, invalid) => machine.applyBatch([entry(1)], invalid),
  'execute()': (machine, invalid) => machine.execute(invalid),
  'execute() with one bad command': (machine, invalid) => machine.execute([noop, invalid]),
  'get()': (machine, invalid) => machine.get(invalid),
  'getMulti()': (machine, invalid) => machine.getMulti(invalid),
  'scan()': (machine, invalid) => machine.scan(invalid),
  'watch()': (machine, invalid) => machine.watch(invalid).next(),
  'restore()': (machine, invalid) => machine.restore([], invalid),
  'collectExpired()': (machine, invalid) => machine.collectExpired(invalid),
  'encodeCommand()': (_, invalid) => encodeCommand(invalid),
}

test('a store can be opened only by start() or disk.open()', async () => {
  expect('open' in (await startStore(fileAdapter))).toBe(false)
})

test.each(Object.entries(calls))(
  '%s rejects invalid arguments without changing the state',
  async (_, call) => {
    const machine = await startStore(fileAdapter)
    for (const invalid of oddValues)
      await expect((async () => call(machine, invalid as never))(), String(invalid)).rejects.toThrow(
        InvalidArgumentError,
      )
    expect([machine.state, machine.applied().index]).toEqual(['running', 0])
  },
)

test.each(backends)('$name rejects unknown and invalid options', ({ create }) => {
  for (const options of [
    { snapshots: 2 },
    { create: 'no' },
    { allowUnlocked: 'no' },
    { isTtlEnabled: 'no' },
    { name: '' },
    { observer: () => {} },
  ])
    expect(() => create('unused', options as never)).toThrow(InvalidArgumentError)
})

const [key, value] = [Buffer.from('key'), Buffer.from('value')]
const misspelledTtl = { kind: 'put', key, value, ttl: 1000 } as Command

test.each<[string, (machine: KeyValueStore) => unknown]>([
  ['ttl', (machine) => machine.execute([misspelledTtl])],
  ['ttl', (machine) => machine.applyBatch([{ ...entry(1), command: misspelledTtl }], entry(1))],
  ['ttl', (machine) => machine.codec.encode(misspelledTtl)],
  ['expect', (machine) => machine.execute([{ kind: 'delete', key, expect: value } as Command])],
  ['lte', (machine) => machine.scan({ limit: 1, lte: key } as never)],
  ['gt', (machine) => machine.scan({ limit: 1, gt: key } as never)],
  ['maxBytes', (machine) => machine.scan({ limit: 1, maxBytes: 0 })],
  ['reverse', (machine) => machine.scan({ limit: 1, reverse: 'no' } as never)],
  ['full', (machine) => machine.digest({ full: true } as never)],
  ['deep', (machine) => machine.digest({ deep: 1 } as never)],
  ['signal', (machine) => machine.watch(key, { signal: new AbortController() } as never)],
])('rejects the unknown or mistyped field %s (%#)', async (field, call) => {
  const machine = await startStore(fileAdapter)
  const result = (async () => call(machine))()
  await expect(result).rejects.toThrow(InvalidArgumentError)
  await expect(result).rejects.toThrow(field)
  expect(machine.applied().index).toBe(0)
})

test.each(backends)('$name is unaffected if arguments change after a call returns', async (backend) => {
  const machine = await startStore(backend)
  const [reusedKey, reusedValue, options] = [Buffer.from(key), Buffer.from(value), { time: 5 }]
  const commands: Command[] = [{ kind: 'put', key: reusedKey, value: reusedValue }]
  const executing = machine.execute(commands, options)
  const events = machine.watch(reusedKey)
  for (const bytes of [reusedKey, reusedValue]) bytes.fill(0)
  commands.pop()
  options.time = 9
  await executing
  expect((await events.next()).value).toMatchObject({ kind: 'reset', entries: [{ key, value }] })
  expect(machine.applied().time).toBe(5)

  const [snapshot, copy] = [await machine.snapshot(), await startStore(backend)]
  const at = { ...snapshot.at }
  const restoring = copy.restore(snapshot.data, at)
  at.index += 1
  await restoring
  expect(copy.applied()).toEqual(snapshot.at)
})

test.each(backends)('$name is unaffected if results are overwritten', async (backend) => {
  const machine = await startStore(backend, { collectPerApply: 0 })
  const events = machine.watch(Buffer.of())
  await events.next()
  await machine.execute([{ kind: 'put', key: Buffer.from('expired'), value, ttlMs: 1 }], { time: 1 })
  await machine.execute([{ kind: 'put', key, value }], { time: 5 })
  const read = () => {
    const values = [machine.get(key), machine.getMulti([key]), machine.expiries.expired(9)]
    return [machine.scan({ limit: 9 }), values, machine.applied(), machine.size()]
  }
  const overwrite = (result: unknown): void => {
    if (result instanceof Uint8Array) result.fill(0xee)
    else if (typeof result === 'object' && result !== null)
      for (const [name, field] of Object.entries(result)) {
        overwrite(field)
        Reflect.set(result, name, 99)
      }
  }
  const expected = JSON.stringify(read())
  overwrite([read(), await events.next(), await events.next(), await events.next()])
  expect(JSON.stringify(read())).toBe(expected)
  overwrite([await machine.flush(), machine.durableApplied(), await machine.digest({ deep: true }), read()])
  expect(JSON.stringify(read())).toBe(expected)
})
