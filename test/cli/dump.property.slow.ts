/** Stores hostile bytes in each kind of store, and reads them back from the output of the commands. */
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { bytesCodec, createCborCodec, type LogStore, openLog } from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { openLmdbLog } from '../../src/api/lmdb.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { compareBytes } from '../../src/base/codec/index.ts'
import { encodeCommand } from '../../src/state/kv/index.ts'
import { writeReserved } from '../../src/storage/log/index.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { fastDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

const cbor = createCborCodec<unknown>()
const controls = [
  '\n',
  '\r',
  '\x1b[2J',
  '\x7f',
  '\x85',
  '\x9b',
  '\u2028',
  '\u202e',
  '\ufeff',
  '\u{e0001}',
  '"',
  '\\',
]
const hostileText = fc.string({
  minLength: 1,
  maxLength: 8,
  unit: fc.oneof(fc.constantFrom(...controls), fc.string({ minLength: 1, maxLength: 1 })),
})
/** Includes bytes that are valid in a format that the store has not recorded. */
const bytes = fc
  .oneof(
    fc.uint8Array({ minLength: 1, maxLength: 100, size: 'max' }),
    fc.oneof(hostileText, fc.constantFrom('Bob', 'A1', '0x00', '1')).map((text) => Buffer.from(text)),
    fc.oneof(hostileText, fc.record({ data: hostileText })).map((value) => cbor.encode(value)),
    fc.constant(encodeCommand({ kind: 'delete', key: Buffer.from('key') })),
  )
  .map((value) => Buffer.from(value))

const content = fc.record({
  name: hostileText,
  pairs: fc.uniqueArray(fc.tuple(bytes, fc.oneof(bytes, fc.constant(Buffer.of()))), {
    minLength: 20,
    maxLength: 40,
    selector: ([key]) => key.toString('hex'),
  }),
})

type Content = typeof content extends fc.Arbitrary<infer T> ? T : never
type Line = Record<string, unknown>

const exact = (value: Uint8Array) => ({ base64: Buffer.from(value).toString('base64') })
const undecoded = (value: Uint8Array): Line => ({ ...exact(value), data: undefined })

function fillLog(log: LogStore, { name, pairs }: Content): Line[] {
  const entries = pairs.flat()
  log.writeSync([
    { kind: 'append', entries },
    { kind: 'setMeta', key: name, value: entries[0] as Buffer },
  ])
  log.close()
  return [
    ...entries.map((entry, index) => ({ index, ...undecoded(entry) })),
    { metadata: name, ...undecoded(entries[0] as Buffer) },
  ]
}

async function fillState(store: FileStateMachine | LmdbStateMachine, { pairs }: Content): Promise<Line[]> {
  await store.start()
  await store.execute(pairs.map(([key, value]) => ({ kind: 'put', key, value })))
  await store.close()
  return pairs
    .toSorted(([a], [b]) => compareBytes(a, b))
    .map(([key, value]) => ({ key: exact(key), ...undecoded(value) }))
}

/** Each fills a store, and returns the lines that its dump must match. */
const stores: Record<string, (directory: string, content: Content) => Line[] | Promise<Line[]>> = {
  journal: (directory, content) => fillLog(openLog(directory, { create: true }), content),
  'LMDB log': (directory, content) => fillLog(openLmdbLog(directory, { create: true }), content),
  'file state': (directory, content) => fillState(new FileStateMachine(directory, { create: true }), content),
  'LMDB state': (directory, content) => fillState(new LmdbStateMachine(directory, { create: true }), content),
  'Raft with bytes'(directory, { name, pairs }) {
    using storage = RaftStorage.open(directory, { create: true })
    const entries = pairs
      .flat()
      .map((data, at) => ({ index: at + 1, term: 1, kind: 'config', data }) as const)
    storage.saveSync({ hardState: { currentTerm: 1, votedFor: name }, entries })
    return entries.map(({ index, data }) => ({ index, ...undecoded(data) }))
  },
  'Raft with CBOR'(directory, { name, pairs }) {
    using storage = RaftStorage.open(directory, { create: true, codec: cbor })
    const entries = pairs.map(
      ([data], at) =>
        ({ index: at + 1, term: 1, kind: 'command', data: { [`_${name}`]: name, data } }) as const,
    )
    storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
    return entries.map(({ data }) => ({
      ...exact(cbor.encode(data)),
      data: { ...data, data: exact(data.data) },
    }))
  },
  'Paxos with its own codec'(directory, { name, pairs }) {
    using storage = PaxosStorage.open<Uint8Array, string>(directory, {
      create: true,
      entryCodec: { ...bytesCodec, name },
    })
    storage.appendEntries(pairs.flat())
    storage.setSnapshot(name)
    return [
      ...pairs.flat().map(undecoded),
      { metadata: 'holdfast.paxos.snapshot', ...exact(cbor.encode(name)), data: name },
    ]
  },
}

test.each(Object.entries(stores))(
  '%s: dump is exact, and no command prints a control character',
  async (_, fill) => {
    const property = fc.property(content, async (content) => {
      const directory = join(fastDirectory(), 'store')
      const expected = await fill(directory, content)
      const commands = [['dump', '--json'], ['dump'], ['inspect', '--json'], ['inspect'], ['verify']]
      const results = await Promise.all(commands.map((words) => run([...words, directory])))
      for (const { code, stdout, stderr } of results) {
        expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
        expect(stdout).not.toMatch(/[^\P{C}\n]|[\u2028\u2029]/u)
      }
      const [json = [], text, inspected] = results.map(({ stdout }) => stdout.trimEnd().split('\n'))
      const lines = json.map((line) => JSON.parse(line))
      expect(lines.map((line) => ({ data: undefined, ...line }))).toMatchObject(expected)
      for (const { text, base64 } of lines)
        if (text !== undefined) expect(exact(Buffer.from(text))).toEqual({ base64 })
      expect(text).toHaveLength(expected.length)
      expect(JSON.parse(inspected?.join('\n') ?? '').stores).toHaveLength(1)
    })
    await fc.assert(property, propertyParameters(1))
  },
)

test('an error message cannot carry a control character either', async () => {
  const directory = fastDirectory()
  using log = openLog(directory, { create: true })
  log.writeSync([writeReserved('holdfast.kind', Buffer.from(controls.join('')))])
  const { code, stderr } = await run(['dump', directory])
  expect(code).toBe(3)
  expect(stderr).toMatch(/^holdfast: .* unknown kind [ -~]*\n$/)
})
