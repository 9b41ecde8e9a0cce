import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../src/base/index.ts'
import { type Command, encodeCommand, type KeyValueStore } from '../../src/kv/index.ts'
import { oddValues } from '../odd-values.ts'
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
  for (const options of [{ snapshots: 2 }, { snapshotFormat: 'zip' }, { maxViewAgeMs: 0 }])
    expect(() => create('unused', options as never)).toThrow(InvalidArgumentError)
})
