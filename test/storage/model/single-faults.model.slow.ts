/**
 * Runs a short history once for each of its system calls, and fails only that call. Random faults rarely reach
 * the calls that a store makes in the background or only for large data, and an earlier fault usually hides them.
 */
import { buffer } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { HoldfastError, openLog, type StoreObserver } from '../../../src/api/holdfast.ts'
import { FileStateMachine } from '../../../src/api/kv.ts'
import { SnapshotStore } from '../../../src/api/raft.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

interface Step {
  readonly bytes: number
  /** Selects one of the store's ways to write. */
  readonly variant: number
  readonly pause: 'none' | 'tick' | 'durable'
}

interface Store {
  /** Resolves once `value` is durable. */
  write(at: number, value: Buffer, variant: number): Promise<unknown>
  /** Returns all values, in any order. */
  read(keys: readonly number[]): Promise<(Uint8Array | undefined)[]>
  close(): unknown
}

interface Options {
  readonly fileSystem: SimulatedDisk
  readonly observer?: StoreObserver
}

interface Subject {
  /** On both sides of the sizes at which the store takes another path. */
  readonly sizes: readonly number[]
  /** The steps of a history. Its cost is quadratic in its number of calls. */
  readonly maxLength: number
  readonly examples?: [Step[]][]
  open(options: Options): Promise<Store>
}

const subjects: Record<string, Subject> = {
  log: {
    sizes: [10, 3000, 5000, 5000],
    maxLength: 6,
    examples: [
      // A blocking write takes over the file of an earlier value.
      [[2, 3, 0].map((variant) => ({ bytes: 5000, variant, pause: 'none' }))],
      // A blocking write overtakes an asynchronous one, which then fails.
      [[0, 1].map((variant) => ({ bytes: 10, variant, pause: 'tick' }))],
    ],
    async open(options) {
      const log = openLog('/store', { ...options, segmentBytes: 4096, create: true })
      return {
        write: async (at, value, variant) =>
          log[variant & 1 ? 'writeSync' : 'write']([
            variant & 2 ? { kind: 'setMeta', key: `${at}`, value } : { kind: 'append', entries: [value] },
          ]),
        read: async (keys) => [...log.read(0, log.nextIndex), ...keys.map((at) => log.getMeta(`${at}`))],
        close: () => log.close(),
      }
    },
  },
  'snapshot store': {
    sizes: [10, 1_100_000],
    maxLength: 2,
    async open(options) {
      const store = SnapshotStore.open('/store', options)
      return {
        write: async (at, value) => await store.write({ index: at + 1, term: 1 }, Buffer.from(value)),
        read: () => Promise.all(store.list().map(({ id }) => buffer(store.open(id)))),
        close: () => store.close(),
      }
    },
  },
  'file state machine': {
    sizes: [10, 5000],
    maxLength: 3,
    // The flush of the directory fails in the call that starts a segment.
    examples: [[[5000, 10].map((bytes) => ({ bytes, variant: 0, pause: 'none' }))]],
    async open(options) {
      const store = new FileStateMachine('/store', { ...options, segmentBytes: 4096, create: true })
      await store.start()
      return {
        async write(at, value, variant) {
          await store.execute([{ kind: 'put', key: Uint8Array.of(at), value }])
          if (variant & 1) await store.checkpoint()
        },
        read: async (keys) => keys.map((at) => store.get(Uint8Array.of(at))?.value),
        close: () => store.close(),
      }
    },
  },
}

const failingCalls = ['write', 'fsync', 'rename', 'unlink']

/** Fails the call with the number `failing`. Returns false if the history makes fewer calls. */
async function run(open: Subject['open'], history: readonly Step[], failing: number) {
  const disk = new SimulatedDisk()
  const reported: unknown[] = []
  let hasRejected = false
  const reject = (error: unknown): void => {
    if (!(error instanceof HoldfastError)) throw error
    hasRejected = true
  }
  const store = await open({ fileSystem: disk, observer: { onFailure: ({ error }) => reported.push(error) } })
  let calls = 0
  let fault: { readonly syscall: string; readonly path: string; isRepeated?: boolean } | undefined
  disk.onCall = ({ syscall, path }) => {
    if (fault?.syscall === syscall && fault.path === path) fault.isRepeated = true
    if (!failingCalls.includes(syscall) || calls++ !== failing) return undefined
    fault = { syscall, path }
    return { kind: 'error', code: 'EIO' }
  }
  const acknowledged = new Map<number, Buffer>()
  const writes: Promise<unknown>[] = []
  for (const [at, { bytes, variant, pause }] of history.entries()) {
    const value = Buffer.alloc(bytes, at + 1)
    writes.push(store.write(at, value, variant).then(() => acknowledged.set(at, value), reject))
    if (pause === 'tick') await setImmediate()
    else if (pause === 'durable') await Promise.all(writes)
  }
  await Promise.all(writes)
  // Long enough for the work on timers, such as recording the durable end.
  disk.advanceTime(1000)
  await disk.idle()
  disk.onCall = undefined
  const crashed = disk.crash({ unsynced: 'lost' })
  // A failure in the background may show only at the next write.
  await store.write(history.length, Buffer.of(0), 0).catch(reject)
  const recovered = await open({ fileSystem: crashed })
  const values = await recovered.read([...acknowledged.keys()])
  const lost = [...acknowledged].filter(
    ([, value]) => !values.some((found) => found && compareBytes(value, found) === 0),
  )
  await Promise.allSettled([recovered, store].map(async ({ close }) => close()))

  const description = `after a failed ${fault?.syscall} of ${fault?.path}`
  expect(
    Array.from(lost, ([at]) => at),
    `lost writes ${description}`,
  ).toEqual([])
  // The lock file's sector is written again before each flush, so only that retry is safe.
  const isRetried = fault?.syscall === 'fsync' && fault.isRepeated === true && !fault.path.endsWith('.lock')
  expect(isRetried && !hasRejected, `a silent retry ${description}`).toBe(false)
  if (fault !== undefined) expect(reported, `reports ${description}`).not.toEqual([])
  return fault !== undefined
}

test.each(Object.entries(subjects))(
  'the %s survives and reports the failure of any one call',
  async (_, { sizes, maxLength, open, examples }) => {
    const step = fc.record({
      bytes: fc.constantFrom(...sizes),
      variant: fc.nat(3),
      pause: fc.constantFrom('none', 'none', 'tick', 'durable'),
    })
    const history = fc.noBias(fc.array(step, { minLength: 1, maxLength, size: 'max' }))
    const property = fc.property(history, async (steps) => {
      let failing = 0
      while (await run(open, steps, failing)) failing += 1
      expect(failing).toBeGreaterThan(0)
    })
    await fc.assert(property, propertyParameters(10, examples))
  },
)

// The property above accepts a retry once any write has been rejected, and here the blocking write is.
test.each([
  ['value file', 0],
  ['directory', 1],
])("a blocking write that fails to flush an earlier commit's %s poisons the log", async (_, failing) => {
  const disk = new SimulatedDisk()
  const log = openLog('/store', { fileSystem: disk, create: true })
  const setLarge = (key: string) => [{ kind: 'setMeta', key, value: Buffer.alloc(5000) }] as const
  const earlier = log.write(setLarge('a'))
  let flushes = 0
  disk.onCall = ({ syscall }) =>
    syscall === 'fsync' && flushes++ === failing ? { kind: 'error', code: 'EIO' } : undefined
  expect(() => log.writeSync(setLarge('b'))).toThrow(HoldfastError)
  await expect(earlier).rejects.toMatchObject({ inDoubt: true })
  log.abort()
})
