/** Tests writing the rows of a batch to LMDB. */
import { expect, onTestFinished, test } from 'vitest'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { type Command, LmdbStateMachine } from '../../../src/state/kv/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

function putCommand(key: string, value: Uint8Array): Command {
  return { kind: 'put', key: Buffer.from(key), value }
}

async function start(directory: string): Promise<LmdbStateMachine> {
  const machine = new LmdbStateMachine(directory, { create: true })
  onTestFinished(() => machine.close())
  await machine.start()
  return machine
}

test('preserves rows of varied lengths across a reopen', async () => {
  const directory = temporaryDirectory()
  const machine = await start(directory)
  const lengths = Array.from({ length: 1_500 }, (_, index) => (index % 100 === 50 ? 40_000 : index % 97))
  const keyAt = (index: number): string => `key ${index}`
  const valueAt = (index: number): Buffer => Buffer.alloc(lengths[index] ?? 0, index)
  await applyNext(
    machine,
    lengths.map((_, index) => putCommand(keyAt(index), valueAt(index))),
  )
  await machine.close()
  const reopened = await start(directory)
  const wrong = lengths.flatMap((_, index) =>
    compareBytes(reopened.get(Buffer.from(keyAt(index)))?.value ?? Buffer.of(1), valueAt(index)) === 0
      ? []
      : [index],
  )
  expect(wrong).toStrictEqual([])
  expect(reopened.size().keys).toBe(lengths.length)
})

test('preserves the value of a touched key when later entries read other rows', async () => {
  const machine = await start(temporaryDirectory())
  const names = Array.from({ length: 50 }, (_, index) => `name ${index}`)
  await applyNext(
    machine,
    names.map((name) => putCommand(name, Buffer.from(name))),
  )
  await applyNext(
    machine,
    names.map((name) => ({ kind: 'touch', key: Buffer.from(name), ttlMs: 1000 })),
  )
  const values = names.map((name) => Buffer.from(machine.get(Buffer.from(name))?.value ?? []).toString())
  expect(values).toStrictEqual(names)
})
