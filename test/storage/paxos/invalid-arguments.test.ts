import { expect, test } from 'vitest'
import { bytesCodec } from '../../../src/base/codec/index.ts'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { PaxosStorage, type StopSign } from '../../../src/storage/paxos/index.ts'
import { oddValues } from '../../support/odd-values.ts'

const calls: Readonly<Record<string, (paxos: PaxosStorage<unknown>, invalid: never) => unknown>> = {
  'writeAtomically()': (paxos, invalid) => paxos.writeAtomically(invalid),
  'writeAtomically([op])': (paxos, invalid) => paxos.writeAtomically([invalid]),
  'appendEntries()': (paxos, invalid) => paxos.appendEntries(invalid),
  'appendOnPrefix()': (paxos, invalid) => paxos.appendOnPrefix(invalid, ['b']),
  'setPromise()': (paxos, invalid) => paxos.setPromise(invalid),
  'setAcceptedRound()': (paxos, invalid) => paxos.setAcceptedRound(invalid),
  'setDecidedIdx()': (paxos, invalid) => paxos.setDecidedIdx(invalid),
  'setCompactedIdx()': (paxos, invalid) => paxos.setCompactedIdx(invalid),
  'trim()': (paxos, invalid) => paxos.trim(invalid),
  'setStopsign()': (paxos, invalid) => paxos.setStopsign(invalid ?? null),
  'getEntries()': (paxos, invalid) => paxos.getEntries(0, invalid),
  'batch()': (paxos, invalid) => paxos.batch(invalid),
}

/** Arrays and functions are excluded because they are valid for `appendEntries()` and `batch()`. */
const invalid = oddValues.filter((value) => !Array.isArray(value) && typeof value !== 'function')

test.each(Object.entries(calls))('%s rejects invalid arguments without changing state', async (_, call) => {
  const paxos = new PaxosStorage<unknown>({ log: new MemoryLog() })
  paxos.appendEntry('a')
  for (const value of invalid)
    await expect((async () => call(paxos, value as never))(), String(value)).rejects.toThrow(
      InvalidArgumentError,
    )
  expect([paxos.getSuffix(0), paxos.getPromise(), paxos.getDecidedIdx()]).toEqual([['a'], undefined, 0])
})

test.each([true, false])('refuses undefined as an entry, with strict: %s', (strict) => {
  const paxos = new PaxosStorage<unknown>({ log: new MemoryLog() }, { strict })
  paxos.appendEntry(null)
  const lists = [['b', undefined], new Array(1)]
  const writes = [
    () => paxos.appendEntry(undefined),
    () => paxos.writeAtomically([{ kind: 'appendEntry' } as never]),
    ...lists.flatMap((entries) => [
      () => paxos.appendEntries(entries),
      () => paxos.appendOnPrefix(0, entries),
      () => paxos.writeAtomically([{ kind: 'appendEntries', entries }]),
      () => paxos.writeAtomically([{ kind: 'appendOnPrefix', from: 0, entries }]),
    ]),
  ]
  for (const write of writes) expect(write).toThrow(InvalidArgumentError)
  expect(paxos.getSuffix(0)).toEqual([null])
})

const ballot = { configId: 0, n: 1, priority: 0, pid: 1 }

test.each<[keyof PaxosStorage<unknown>, unknown[]]>([
  ['appendEntry', [1, 'b']],
  ['appendEntries', [['b'], 1]],
  ['setAcceptedRound', [ballot, ['b']]],
  ['setSnapshot', [1, 'state']],
  ['writeAtomically', [[{ kind: 'setAcceptedRound', ballot }], [{ kind: 'appendEntry', entry: 'b' }]]],
  ['getSuffix', [0, 1]],
  ['getSuffix', [undefined]],
])('%s refuses the arguments %j, unless strict is false', (method, parameters) => {
  for (const strict of [true, false]) {
    const paxos = new PaxosStorage<unknown>({ log: new MemoryLog() }, { strict })
    paxos.setPromise(ballot)
    const call = () => Reflect.apply(paxos[method] as () => unknown, paxos, parameters)
    if (strict) expect(call).toThrow(InvalidArgumentError)
    else call()
  }
})

test('rejects a stop sign that is null, or has a sparse array of nodes', () => {
  const nodes = [1, 2, 3]
  delete nodes[1]
  const storage = new PaxosStorage({ log: new MemoryLog() })
  expect(() => storage.setStopsign({ nextConfig: { configurationId: 1, nodes } })).toThrow(
    InvalidArgumentError,
  )
  const nothing = null as unknown as StopSign
  expect(() => storage.setStopsign(nothing)).toThrow(expect.objectContaining({ argument: 'stopsign' }))
  expect(storage.getStopsign()).toBeUndefined()
})

test('bytesCodec rejects a value that is not a Uint8Array', () => {
  const storage = new PaxosStorage<Uint8Array>({ log: new MemoryLog() }, { entryCodec: bytesCodec })
  expect(() => storage.appendEntry('text' as unknown as Uint8Array)).toThrow(InvalidArgumentError)
})
