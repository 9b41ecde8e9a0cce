/** Checks that function-based cases detect their bugs. For histories, see planted-bugs.full.ts. */

import { type LogOp, type LogStore, MemoryLog } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { expect, test } from 'vitest'
import { Fixture } from './cases/fixture.ts'
import { logRules } from './cases/log-rules.ts'
import { rules } from './cases/rules.ts'
import { type FixtureOptions, storeApis } from './cases/store-apis.ts'

interface Bug {
  /** Returns buggy overrides for members of the correct `log`. */
  readonly methods?: (log: LogStore) => Partial<LogStore>
  readonly options?: (options: FixtureOptions, disk: SimulatedDisk) => FixtureOptions
}

const withoutErrors = <T>(body: () => T): T | undefined => {
  try {
    return body()
  } catch {
    return undefined
  }
}
const none: LogOp = { kind: 'deleteMeta', key: 'none' }

/** Bugs keyed by the ID of the case that detects them. */
const planted: Readonly<Record<string, readonly [description: string, bug: Bug]>> = {
  'LOG-CLOSED-001': [
    'a closed log does not reject reads',
    {
      methods: (log) => ({
        getMeta: (key) => withoutErrors(() => log.getMeta(key)),
      }),
    },
  ],
  'LOG-POISON-001': [
    'a flush succeeds after a failed fsync',
    {
      methods: (log) => ({
        flushSync: () => withoutErrors(() => log.flushSync()),
      }),
    },
  ],
  'LOG-LIMIT-001': [
    'an invalid index is treated as a missing entry',
    { methods: (log) => ({ get: (index) => (Number.isSafeInteger(index) ? log.get(index) : undefined) }) },
  ],
  'LOG-FAULT-011': [
    'the observer is not notified of failures',
    { options: (options) => ({ ...options, observer: {} }) },
  ],
  'PAXOS-META-007': [
    "the log drops the caller's operation name",
    { methods: (log) => ({ writeSync: (ops) => log.writeSync(ops) }) },
  ],
  'LOG-APPEND-005': ['metadata is returned without being copied', { methods: (log) => sharedMetadata(log) }],
  'LOG-DEFER-011': [
    'an empty commit writes to disk',
    {
      methods: (log) => ({ writeSync: (ops) => log.writeSync(ops.length === 0 ? [none] : ops) }),
    },
  ],
  'LOG-FAULT-009': [
    'a corrupt entry is treated as missing',
    {
      methods: (log) => ({
        get: (index) => withoutErrors(() => log.get(index)),
      }),
    },
  ],
  'PAXOS-CODEC-007': [
    'an empty record is treated as missing',
    {
      methods: (log) => ({
        getMeta: (key) => (log.getMeta(key)?.length === 0 ? undefined : log.getMeta(key)),
      }),
    },
  ],
  'LOG-WRITE-005': [
    'a write queued after a failed one is acknowledged',
    { methods: (log) => ({ write: (ops) => log.write(ops).catch(() => undefined) }) },
  ],
  'LOG-LIMIT-009': [
    'entries are counted in 16 bits',
    { methods: (log) => ({ writeSync: (ops) => log.writeSync(ops.map(truncateTo16Bits)) }) },
  ],
  'LOG-OWNER-001': [
    'the owner lock is not checked',
    {
      options: (options, disk) => ({ ...options, disk: disk.kill() }),
    },
  ],
  'LOG-READ-011': [
    'an iterator misses concurrent changes',
    { methods: (log) => ({ entries: (from, to) => [...log.entries(from, to)].values() }) },
  ],
  'LOG-META-006': [
    'metadata keys are case-insensitive',
    { methods: (log) => ({ getMeta: (key) => log.getMeta(key) ?? log.getMeta(key.toLowerCase()) }) },
  ],
}

const truncateTo16Bits = (op: LogOp): LogOp =>
  op.kind === 'append' ? { ...op, entries: op.entries.slice(0, op.entries.length % 2 ** 16) } : op

function sharedMetadata(log: LogStore): Partial<LogStore> {
  const cache = new Map<string, Uint8Array | undefined>()
  return {
    getMeta(key) {
      if (!cache.has(key)) cache.set(key, log.getMeta(key))
      return cache.get(key)
    },
  }
}

async function runRule(id: string, { methods, options: change }: Bug = {}): Promise<void> {
  const kind = id.startsWith('PAXOS') ? 'paxos' : 'log'
  const rule = [...rules, ...logRules].find(({ ids }) => ids[kind] === id)
  const disks = new Map<string, SimulatedDisk>()
  const fixture = new Fixture(storeApis[kind], (directory, options) => {
    const disk = disks.get(directory) ?? new SimulatedDisk()
    disks.set(directory, disk)
    const log = new MemoryLog({ disk, ...(change?.(options, disk) ?? options) })
    const bug = methods?.(log) ?? {}
    return new Proxy<LogStore>(log, {
      get(_, name) {
        const member = Reflect.get(name in bug ? bug : log, name, name in bug ? bug : log)
        return typeof member === 'function' ? member.bind(log) : member
      },
    })
  })
  try {
    await rule?.run(fixture)
  } finally {
    fixture.dispose()
  }
}

test.each(Object.entries(planted).map(([id, [description, bug]]) => [id, description, bug] as const))(
  '%s detects that %s',
  async (id, _, bug) => {
    await runRule(id)
    await expect(runRule(id, bug)).rejects.toThrow()
  },
)
