/** The named cases that are code: each finds the bug that it is for. The others are histories, and tried as those are. */

import { type LogOp, type LogStore, MemoryLog } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { expect, test } from 'vitest'
import { Bench } from '../../conformance/src/cases/bench.ts'
import { type PortOptions, ports } from '../../conformance/src/cases/ports.ts'
import { rules } from '../../conformance/src/cases/rules.ts'
import { specialRules } from '../../conformance/src/cases/special.ts'

interface Bug {
  /** The log's methods and properties with the bug in them. `log`: without it. */
  readonly methods?: (log: LogStore) => Partial<LogStore>
  readonly options?: (options: PortOptions, disk: SimulatedDisk) => PortOptions
}

const withoutErrors = <T>(body: () => T): T | undefined => {
  try {
    return body()
  } catch {
    return undefined
  }
}
const none: LogOp = { kind: 'deleteMeta', key: 'none' }

/** By the id of the case that finds it, in words. */
const planted: Readonly<Record<string, readonly [words: string, bug: Bug]>> = {
  'LOG-CLOSED-001': [
    'a closed log answers',
    {
      methods: (log) => ({
        getMeta: (key) => withoutErrors(() => log.getMeta(key)),
      }),
    },
  ],
  'LOG-POISON-001': [
    'a sync that failed is tried again',
    {
      methods: (log) => ({
        flush: () => withoutErrors(() => log.flush()),
      }),
    },
  ],
  'LOG-LIMIT-001': [
    'an index that is none has no entry',
    { methods: (log) => ({ get: (index) => (Number.isSafeInteger(index) ? log.get(index) : undefined) }) },
  ],
  'LOG-FAULT-011': [
    'the observer hears nothing of failures',
    { options: (options) => ({ ...options, observer: {} }) },
  ],
  'PAXOS-META-007': [
    'the log does not pass on what the engine called a write',
    { methods: (log) => ({ commit: (ops) => log.commit(ops) }) },
  ],
  'LOG-APPEND-005': ['metadata are handed out as they are kept', { methods: (log) => keptMetadata(log) }],
  'LOG-DEFER-011': [
    'a commit of nothing waits for the disk',
    { methods: (log) => ({ commit: (ops, name) => log.commit(ops.length === 0 ? [none] : ops, name) }) },
  ],
  'LOG-FAULT-009': [
    'an entry that is damaged is not there',
    {
      methods: (log) => ({
        get: (index) => withoutErrors(() => log.get(index)),
      }),
    },
  ],
  'PAXOS-CODEC-007': [
    'a record of no bytes is none',
    {
      methods: (log) => ({
        getMeta: (key) => (log.getMeta(key)?.length === 0 ? undefined : log.getMeta(key)),
      }),
    },
  ],
  'LOG-WRITE-005': [
    'a write behind one that failed is acked',
    { methods: (log) => ({ write: (ops) => log.write(ops).catch(() => undefined) }) },
  ],
  'LOG-LIMIT-009': [
    'entries are counted in 16 bits',
    { methods: (log) => ({ commit: (ops) => log.commit(ops.map(cutTo16Bits)) }) },
  ],
  'LOG-OWNER-001': [
    'nobody asks who has the log',
    {
      options: (options, disk) => ({ ...options, disk: disk.kill() }),
    },
  ],
  'LOG-READ-011': [
    'a walk shows what was there when it began',
    { methods: (log) => ({ entries: (from, to) => [...log.entries(from, to)].values() }) },
  ],
  'LOG-META-006': [
    'names that differ in case are one',
    { methods: (log) => ({ getMeta: (key) => log.getMeta(key) ?? log.getMeta(key.toLowerCase()) }) },
  ],
}

const cutTo16Bits = (op: LogOp): LogOp =>
  op.kind === 'append' ? { ...op, entries: op.entries.slice(0, op.entries.length % 2 ** 16) } : op

function keptMetadata(log: LogStore): Partial<LogStore> {
  const kept = new Map<string, Uint8Array | undefined>()
  return {
    getMeta(key) {
      if (!kept.has(key)) kept.set(key, log.getMeta(key))
      return kept.get(key)
    },
  }
}

async function tryRule(id: string, { methods, options: change }: Bug = {}): Promise<void> {
  const kind = id.startsWith('PAXOS') ? 'paxos' : 'log'
  const rule = [...rules, ...specialRules].find(({ ids }) => ids[kind] === id)
  const disks = new Map<string, SimulatedDisk>()
  const bench = new Bench(ports[kind], (directory, options) => {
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
    await rule?.try(bench)
  } finally {
    bench.end()
  }
}

test.each(Object.entries(planted).map(([id, [words, bug]]) => [id, words, bug] as const))(
  '%s finds that %s',
  async (id, _, bug) => {
    await tryRule(id)
    await expect(tryRule(id, bug)).rejects.toThrow()
  },
)
