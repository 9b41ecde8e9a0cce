/** Tests buffer ownership: callers may reuse input buffers, and results never alias them. */
import { expect, onTestFinished, test } from 'vitest'
import { FileStateMachine, type KeyValueStore, LmdbStateMachine } from '../../src/kv/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

const machines: readonly [string, (directory: string) => KeyValueStore][] = [
  ['LMDB', (directory) => new LmdbStateMachine(directory, { create: true })],
  ['files', (directory) => new FileStateMachine(directory, { create: true })],
]

async function start(create: (directory: string) => KeyValueStore): Promise<KeyValueStore> {
  const machine = create(temporaryDirectory())
  onTestFinished(() => machine.close())
  await machine.start()
  return machine
}

test.each(machines)(
  'allows key and value buffers to be reused after a batch is applied: %s',
  async (_, create) => {
    const machine = await start(create)
    const [key, value] = [Buffer.from('key'), Buffer.from('value')]
    await machine.applyBatch([{ index: 1, term: 1, command: { kind: 'put', key, value, ttlMs: 100 } }])
    key.fill('x')
    value.fill('x')
    expect(Buffer.from(machine.get(Buffer.from('key'))?.value ?? []).toString()).toBe('value')
    expect(machine.expiries.expireAt(Buffer.from('key'))).toBe(100)
  },
)

test.each(machines)(
  'copies a previous value that was written earlier in the same batch: %s',
  async (_, create) => {
    const machine = await start(create)
    const [key, value] = [Buffer.from('key'), Buffer.from('value')]
    const put = { kind: 'put', key, value } as const
    const batch = [
      { index: 1, term: 1, command: put },
      { index: 2, term: 1, command: { ...put, value: Buffer.from('other') } },
    ]
    const { results } = await machine.applyBatch(batch, { wantPrev: true })
    value.fill('x')
    expect(Buffer.from(results[1]?.prev?.value ?? []).toString()).toBe('value')
  },
)

test.each(machines)('copies a key that expires in the batch that wrote it: %s', async (_, create) => {
  const machine = await start(create)
  const key = Buffer.from('key')
  const { expired } = await machine.applyBatch([
    { index: 1, term: 1, command: { kind: 'put', key, value: Buffer.from('v'), ttlMs: 1 } },
    { index: 2, term: 1, time: 10, command: { kind: 'noop' } },
  ])
  key.fill('x')
  expect(expired).toEqual([new Uint8Array(Buffer.from('key'))])
})
