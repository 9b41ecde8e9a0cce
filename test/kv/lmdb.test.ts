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
import { expect, onTestFinished, test } from 'vitest'
import { exportSnapshot } from '../../conformance/src/holdfast/subjects/state-machine-driver.ts'
import { at, bytes, noop, put } from '../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import { encodeFrame } from '../../src/codec/index.ts'
import { LmdbStateMachine, type LmdbStateMachineOptions } from '../../src/kv/index.ts'
import { LmdbGeneration } from '../../src/kv/lmdb/generation.ts'
import { encodeSignature } from '../../src/kv/snapshot/format.ts'
import { LmdbEnvironment } from '../../src/lmdb/index.ts'
import { openFiles } from '../open-files.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { applySteps, computeDigest, transfer } from './expectations.ts'

function create(directory: string, options?: LmdbStateMachineOptions): LmdbStateMachine {
  const machine = new LmdbStateMachine(directory, { create: true, ...options })
  onTestFinished(() => machine.close())
  return machine
}

async function start(directory: string, options?: LmdbStateMachineOptions): Promise<LmdbStateMachine> {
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
  using environment = LmdbEnvironment.open(generation(directory))
  const database = environment.openDatabase(name, { create: false })
  environment.transact({ log: name, operation: 'tamper' }, () => {
    if (value === undefined) database?.remove(key)
    else database?.put(key, value)
  })
}

test('does not create a missing state without the create option', async () => {
  const directory = temporaryDirectory()
  const machine = new LmdbStateMachine(directory)
  await expect(machine.open()).rejects.toMatchObject({ code: 'HOLDFAST_LOG_NOT_FOUND', reason: 'missing' })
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
  expect(machine.get(bytes('l'))?.value).toEqual(bytes('expiring'))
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
  tamper(directory, 'state.expiries', new Uint8Array([0, 0, 0, 0, 0, 0, 0, 1, 0x6b]), new Uint8Array())
  const machine = await start(directory, { collectPerApply: 0 })
  await applySteps(machine, [at(50, noop)])
  await expect(machine.collectExpired(10)).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
})

test.each(['applied', 'format'])('rejects a state whose "%s" record is missing', async (record) => {
  const directory = await directoryWith('v')
  tamper(directory, 'state.meta', bytes(record), undefined)
  await expect(create(directory).open()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
})

test('rejects a state with a newer format version', async () => {
  const directory = await directoryWith('v')
  const newerFormat = new Uint8Array([0, 0, 0, 3])
  tamper(directory, 'state.meta', bytes('format'), encodeFrame(bytes('format'), newerFormat))
  await expect(create(directory).open()).rejects.toMatchObject({ code: 'HOLDFAST_FORMAT_VERSION', found: 3 })
})

test('rejects a truncated data file without crashing the process', async () => {
  const directory = await directoryWith('v'.repeat(100_000))
  truncateSync(dataFile(directory), 100_000)
  await expect(create(directory).open()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
})

test('rejects a missing or corrupt CURRENT file and leaves the state intact', async () => {
  const directory = await directoryWith('v')
  const current = readFileSync(join(directory, 'CURRENT'), 'utf8')
  expect(current).toMatch(/^gen-00000001 [0-9a-f]{8}\n$/)
  for (const text of [undefined, '', 'gen-00000001 00000000\n', current.replace('1 ', '2 ')]) {
    rmSync(join(directory, 'CURRENT'))
    if (text !== undefined) writeFileSync(join(directory, 'CURRENT'), text)
    await expect(create(directory).open()).rejects.toMatchObject({ code: 'HOLDFAST_CORRUPTION' })
    writeFileSync(join(directory, 'CURRENT'), current)
  }
  expect((await start(directory)).size().keys).toBe(2)
})

test('removes and reports leftovers from a crash', async () => {
  const directory = await directoryWith('v')
  mkdirSync(join(directory, 'gen-00000009'))
  writeFileSync(join(directory, 'gen-00000009', 'data.mdb'), 'half')
  writeFileSync(join(directory, 'CURRENT.new'), 'gen-0')
  const machine = create(directory)
  expect((await machine.open()).removed).toEqual(['gen-00000009'])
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
    await expect(create(directory).open()).rejects.toThrow()
    writeFileSync(join(directory, 'creating'), '')
    expect(await create(directory).open()).toMatchObject({ isNew: true, removed: ['gen-00000001'] })
    expect(readdirSync(directory)).not.toContain('creating')
  }
})

test('deletes the old generation after its last view is released', async () => {
  const directory = await directoryWith('v')
  const machine = await start(directory)
  const view = machine.view()
  await machine.reset()
  expect(existsSync(generation(directory))).toBe(true)
  expect(view.get(bytes('k'))?.value).toEqual(bytes('v'))
  view.release()
  await machine.close()
  expect(readdirSync(directory).filter((name) => name.startsWith('gen-'))).toEqual(['gen-00000002'])
})

test('rejects a truncated native image before LMDB maps it', async () => {
  const source = await start(temporaryDirectory())
  await applySteps(
    source,
    Array.from({ length: 50 }, (_, number) => put(`k${number}`, 'v'.repeat(2000))),
  )
  const { at, image } = await exportSnapshot(source)
  const target = await start(temporaryDirectory())
  await applySteps(target, [put('old', 'old')])
  const before = await computeDigest(target)
  await expect(target.restore([image.subarray(0, -8192)], at)).rejects.toMatchObject({
    code: 'HOLDFAST_SNAPSHOT',
    kind: 'corrupt',
  })
  expect(await computeDigest(target)).toEqual(before)
  await transfer(source, target)
  expect(await computeDigest(target)).toEqual(await computeDigest(source))
})

test('rejects a native image of an unrelated LMDB environment', async () => {
  const directory = temporaryDirectory()
  const unrelated = join(directory, 'foreign')
  LmdbEnvironment.open(unrelated, { create: true }).close()
  const image = readFileSync(join(unrelated, 'data.mdb')).subarray(0, 65_536)
  const target = await start(join(directory, 'target'))
  await applySteps(target, [noop])
  await expect(target.restore([encodeSignature('native'), image], target.applied())).rejects.toMatchObject({
    code: 'HOLDFAST_SNAPSHOT',
    kind: 'corrupt',
  })
  expect(target.applied().index).toBe(1)
})

test.skipIf(!existsSync(bootIdFile))('preserves the state across a reboot', async () => {
  const directory = await directoryWith('v')
  // LMDB stores the first group of the boot ID in its meta pages, and may roll back if it differs.
  const bootId = Buffer.from(readFileSync(bootIdFile, 'utf8').slice(0, 8), 'hex').reverse()
  const file = readFileSync(dataFile(directory))
  const at = file.indexOf(bootId) % 4096
  expect(at).toBeGreaterThan(0)
  for (const page of [0, 4096]) file.writeUInt32LE(0xdeadbeef, at + page)
  writeFileSync(dataFile(directory), file)
  expect((await start(directory)).applied().index).toBe(2)
})

test('captures a native image at the time of the request despite concurrent writes', async () => {
  const source = await start(temporaryDirectory())
  const rows = (round: number) =>
    Array.from({ length: 300 }, (_, at) => put(`k${at}`, 'v'.repeat(2500 + round)))
  await applySteps(source, rows(0))
  const expected = await computeDigest(source)
  const snapshot = await source.snapshot()
  for (let round = 1; round < 20; round++) await applySteps(source, rows(round)).then(() => source.flush())
  const target = await start(temporaryDirectory())
  await target.restore(snapshot.data, snapshot.at)
  expect(await computeDigest(target)).toEqual(expected)
  // Regression check: batches like these crashed LMDB when applied to a freshly compacted copy.
  for (let round = 1; round < 20; round++) await applySteps(target, rows(round))
})

test.runIf(existsSync('/proc/self/fd'))(
  'closes and removes a native image with a newer format version',
  async () => {
    const source = await directoryWith('v')
    tamper(source, 'state.meta', bytes('format'), encodeFrame(bytes('format'), Uint8Array.of(0, 0, 0, 3)))
    const directory = temporaryDirectory()
    const target = await start(directory)
    const image = [encodeSignature('native'), readFileSync(dataFile(source))]
    await expect(target.restore(image, target.applied())).rejects.toMatchObject({ found: 3, supported: 2 })
    const staged = join(directory, 'gen-00000002')
    expect(existsSync(staged)).toBe(false)
    await expect.poll(() => openFiles().join(), { timeout: 20_000 }).not.toContain(staged)
  },
)

test('releases the read transaction of a pin whose position is unreadable', async () => {
  const directory = await directoryWith('v')
  const opened = LmdbGeneration.open(
    { name: 'state', directory, failpoints: undefined, allowUnlocked: false },
    1,
  )
  opened.environment.transact({ log: 'state', operation: 'tamper' }, () =>
    opened.tables.meta.remove(bytes('applied')),
  )
  expect(() => opened.pin()).toThrow(/applied index is missing/)
  // Closing waits for every pin, so a leak would time out.
  await opened.close()
})
