/** Tests specific to `LmdbStateMachine`: generations, record checksums and LMDB's own failure modes. */

import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { at, bytes, noop, put } from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import { encodeFrame } from '../../../src/base/codec/index.ts'
import { LmdbStateMachine, type StateMachineOptions } from '../../../src/state/kv/index.ts'
import { LmdbGeneration } from '../../../src/state/kv/lmdb-state/generation.ts'
import { formatVersion } from '../../../src/state/kv/lmdb-state/records.ts'
import { LmdbEnvironment } from '../../../src/storage/lmdb/index.ts'
import { pageSizeOf } from '../../storage/lmdb/page-size.ts'
import { needs } from '../../support/needs.ts'
import { openFiles } from '../../support/open-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { applySteps } from './expectations.ts'

function create(directory: string, options?: StateMachineOptions): LmdbStateMachine {
  const machine = new LmdbStateMachine(directory, { create: true, ...options })
  onTestFinished(() => machine.close())
  return machine
}

async function start(directory: string, options?: StateMachineOptions): Promise<LmdbStateMachine> {
  const machine = create(directory, options)
  await machine.start()
  return machine
}

/** Creates a closed store in which key `k` holds `value`, and returns its directory. */
async function directoryWith(value: string): Promise<string> {
  const directory = temporaryDirectory()
  const machine = await start(directory)
  await applySteps(machine, [put('k', value), put('l', 'expiring', 100)])
  await machine.close()
  return directory
}

const generation = (directory: string): string => join(directory, 'gen-00000001')
const dataFile = (directory: string): string => join(generation(directory), 'data.mdb')

const bootIdFile = '/proc/sys/kernel/random/boot_id'

/** Modifies the LMDB database `name` directly, bypassing the store. */
function tamper(directory: string, name: string, key: Uint8Array, value: Uint8Array | undefined): void {
  using environment = LmdbEnvironment.open(
    generation(directory),
    {},
    { kind: 'state machine', report: () => expect.unreachable() },
  )
  const database = environment.openDatabase(name, { create: false })
  environment.transact(() => {
    if (value === undefined) database?.remove(key)
    else database?.put(key, value)
  })
}

test('does not create a missing state without the create option', async () => {
  const directory = temporaryDirectory()
  const machine = new LmdbStateMachine(directory)
  await expect(machine.start()).rejects.toMatchObject({ code: 'HOLDFAST_LOG_NOT_FOUND', reason: 'missing' })
  expect(readdirSync(directory)).toEqual([])
})

test('reports a bit flip in a stored value instead of returning the value', async () => {
  const directory = await directoryWith('a value to be flipped')
  const file = readFileSync(dataFile(directory))
  for (
    let found = file.indexOf('to be flipped');
    found !== -1;
    found = file.indexOf('to be flipped', found + 1)
  ) {
    file[found] = (file[found] ?? 0) ^ 1
  }
  writeFileSync(dataFile(directory), file)
  const machine = await start(directory)
  expect(() => machine.get(bytes('k'))).toThrow(expect.objectContaining({ code: 'HOLDFAST_CORRUPTION' }))
  expect(machine.get(bytes('l'))?.value).toEqual(Buffer.from('expiring'))
  await expect(machine.digest({ deep: true })).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
  await expect(applySteps(machine, [put('k', 'x')])).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
  expect(machine.state).toBe('failed')
})

test('detects a record stored under the wrong key', async () => {
  const directory = await directoryWith('v')
  tamper(directory, 'state.rows', bytes('k'), encodeFrame(bytes('other'), new Uint8Array(30)))
  const machine = await start(directory)
  expect(() => machine.get(bytes('k'))).toThrow(/checksum/)
})

test('detects an expiry index entry that does not match its row during garbage collection', async () => {
  const directory = await directoryWith('v')
  const entry = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 1, 0x6b)
  tamper(directory, 'state.expiries', entry, encodeFrame(entry, new Uint8Array()))
  const machine = await start(directory, { collectPerApply: 0 })
  await applySteps(machine, [at(50, noop)])
  await expect(machine.collectExpired(10)).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
})

test.each(['applied', 'format'])('rejects a state whose "%s" record is missing', async (record) => {
  const directory = await directoryWith('v')
  tamper(directory, 'state.meta', bytes(record), undefined)
  await expect(create(directory).start()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
})

test('rejects a state with a newer format version', async () => {
  const directory = await directoryWith('v')
  const newerFormat = new Uint8Array([0, 0, 0, formatVersion + 1])
  tamper(directory, 'state.meta', bytes('format'), encodeFrame(bytes('format'), newerFormat))
  await expect(create(directory).start()).rejects.toMatchObject({
    code: 'HOLDFAST_FORMAT_VERSION',
    found: formatVersion + 1,
  })
})

test('rejects a truncated data file without crashing the process', async () => {
  const directory = await directoryWith('v'.repeat(100_000))
  truncateSync(dataFile(directory), 100_000)
  await expect(create(directory).start()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
})

test('rejects a missing or corrupt CURRENT file and leaves the state intact', async () => {
  const directory = await directoryWith('v')
  const current = readFileSync(join(directory, 'CURRENT'), 'utf8')
  expect(current).toMatch(/^gen-00000001 [0-9a-f]{8}\n$/)
  for (const text of [undefined, '', 'gen-00000001 00000000\n', current.replace('1 ', '2 ')]) {
    rmSync(join(directory, 'CURRENT'))
    if (text !== undefined) writeFileSync(join(directory, 'CURRENT'), text)
    await expect(create(directory).start()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
    writeFileSync(join(directory, 'CURRENT'), current)
  }
  expect((await start(directory)).size().keys).toBe(2)
})

test('removes leftovers from a crash', async () => {
  const directory = await directoryWith('v')
  mkdirSync(join(directory, 'gen-00000009'))
  writeFileSync(join(directory, 'gen-00000009', 'data.mdb'), 'half')
  writeFileSync(join(directory, 'CURRENT.new'), 'gen-0')
  await start(directory)
  expect(readdirSync(directory).sort()).toEqual(['CURRENT', 'gen-00000001', 'holdfast.lock'])
})

test('recreates the first generation after a power failure during its creation', async () => {
  for (const corrupt of [
    (data: string) => rmSync(data),
    (data: string) => truncateSync(data, 0),
    (data: string) => truncateSync(data, 4096),
    (data: string) => writeFileSync(data, Buffer.alloc(8192)),
  ]) {
    const directory = await directoryWith('v')
    rmSync(join(directory, 'CURRENT'))
    corrupt(dataFile(directory))
    // Without the marker file, this could be an existing state that lost its CURRENT file.
    await expect(create(directory).start()).rejects.toThrow()
    writeFileSync(join(directory, 'creating'), '')
    expect((await start(directory)).size().keys).toBe(0)
    expect(readdirSync(directory).sort()).toEqual(['CURRENT', 'gen-00000002', 'holdfast.lock'])
  }
})

test('deletes the old generation after its last snapshot is released', async () => {
  const directory = await directoryWith('v')
  const machine = await start(directory)
  const snapshot = await machine.snapshot()
  const image = await buffer(snapshot.data)
  await machine.reset()
  expect(existsSync(generation(directory))).toBe(true)
  expect(await buffer(snapshot.data)).toEqual(image)
  snapshot.release()
  await machine.close()
  expect(readdirSync(directory).filter((name) => name.startsWith('gen-'))).toEqual(['gen-00000002'])
})

test('preserves the state across a reboot', async () => {
  needs('Linux')
  const directory = await directoryWith('v')
  // LMDB stores the first group of the boot ID in its meta pages, and may roll back if it differs.
  const bootId = Buffer.from(readFileSync(bootIdFile, 'utf8').slice(0, 8), 'hex').reverse()
  const file = readFileSync(dataFile(directory))
  const at = file.indexOf(bootId) % pageSizeOf(file)
  expect(at).toBeGreaterThan(0)
  for (const page of [0, pageSizeOf(file)]) file.writeUInt32LE(0xdeadbeef, at + page)
  writeFileSync(dataFile(directory), file)
  expect((await start(directory)).applied().index).toBe(2)
})

test('`closed` waits for the files after a background transaction, as Windows requires for a reopen', async () => {
  needs('Linux')
  const directory = temporaryDirectory()
  const environment = LmdbEnvironment.open(directory, { create: true })
  const database = environment.openDatabase('rows', { create: true }) ?? expect.unreachable()
  const writes = [{ database, key: bytes('k'), value: bytes('v') }]
  await environment.write({ log: 'state', operation: 'apply', priority: 'normal' }, writes)
  environment.close()
  await environment.closed
  expect(openFiles().filter((path) => path.startsWith(directory))).toEqual([])
})

test('releases the read transaction of a pin whose position is unreadable', async () => {
  const directory = await directoryWith('v')
  const opened = LmdbGeneration.open(
    {
      name: 'state',
      directory,
      failpoints: undefined,
      allowUnlocked: false,
      report: () => expect.unreachable(),
    },
    1,
  )
  opened.environment.transact(() => opened.tables.meta.remove(bytes('applied')))
  expect(() => opened.pin()).toThrow(/applied index is missing/)
  // Closing waits for every pin, so a leak would time out.
  await opened.close()
})

/** Changes the data file of a closed store. */
function editDataFile(directory: string, edit: (file: Buffer) => void): void {
  const file = readFileSync(dataFile(directory))
  edit(file)
  writeFileSync(dataFile(directory), file)
}

test.each<[string, (directory: string) => void]>([
  ['a missing generation', (directory) => rmSync(generation(directory), { recursive: true })],
  ['a missing data file', (directory) => rmSync(dataFile(directory))],
  ['a damaged LMDB version', (directory) => editDataFile(directory, (file) => file.writeUInt8(3, 28))],
  ['damaged pages', (directory) => editDataFile(directory, (file) => file.fill(0, 8192))],
  [
    'an overwritten record',
    (directory) => tamper(directory, 'state.meta', bytes('format'), bytes('garbage')),
  ],
])('reports %s as corruption, and opens empty after a discard', async (_, damage) => {
  const directory = await directoryWith('v')
  damage(directory)
  const machine = create(directory)
  await expect(machine.start()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
  await machine.disk.discard?.()
  expect(await machine.disk.open({ storeId: 'one' })).toMatchObject({ index: 0 })
})

test.each<[string, (directory: string) => void]>([
  ['lost', (directory) => tamper(directory, 'state.rows', bytes('k'), undefined)],
  [
    'resurrected',
    (directory) => tamper(directory, 'state.rows', bytes('j'), encodeFrame(bytes('j'), new Uint8Array(30))),
  ],
])('fails a snapshot before its footer if a row was %s', async (_, damage) => {
  const directory = await directoryWith('v')
  damage(directory)
  const { data } = await (await start(directory)).snapshot()
  const chunks: Uint8Array[] = []
  const read = async (): Promise<void> => {
    for await (const chunk of data) chunks.push(chunk)
  }
  await expect(read()).rejects.toMatchObject({
    code: 'HOLDFAST_CORRUPTION',
    detail: expect.stringContaining('expected 2 rows'),
  })
  // The header and one block of rows.
  expect(chunks).toHaveLength(2)
})

test('tells its owner of the corruption that any kind of read finds', async () => {
  const directory = temporaryDirectory()
  const machine = create(directory, { collectPerApply: 0 })
  const reported: unknown[] = []
  const owner = { storeId: 'one', onCorrupt: (error: unknown) => void reported.push(error) }
  await machine.disk.open(owner)
  await applySteps(machine, [put('k', 'v', 1), at(50, noop)])
  await machine.close()
  const key = bytes('k')
  tamper(directory, 'state.rows', key, bytes('garbage'))
  await machine.disk.open(owner)
  const reads: (() => unknown)[] = [
    () => machine.get(key),
    () => machine.getMulti([key]),
    () => machine.scan({ limit: 1 }),
    () => machine.watch(key).next(),
    () => machine.digest({ deep: true }),
    () => machine.size(),
    () => machine.expiries.expireAt(key),
    () => machine.collectExpired(1),
  ]
  for (const read of reads) {
    const error = await Promise.resolve()
      .then(read)
      .catch((caught: unknown) => caught)
    expect(error, String(read)).toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
    expect(reported.splice(0), String(read)).toEqual([error])
  }
})
