/** Generic rules that apply across the methods of several storage kinds. Each is checked by a function. */

import { deepEqual, equal } from 'node:assert/strict'
import type { LogStore } from 'holdfast'
import { type ReservedKey, writeReserved } from '../../../../src/storage/log/reserved-keys.ts'
import type { Kind } from '../../../src/core/adapter.ts'
import type { Fixture } from './fixture.ts'
import type { MethodCall } from './store-apis.ts'

export interface Rule {
  readonly ids: Readonly<Partial<Record<Kind, string>>>
  readonly rule: string
  /** Rejects if the store violates the rule. */
  run(fixture: Fixture): Promise<void>
}

export const rules: readonly Rule[] = [
  {
    ids: {
      log: 'LOG-CLOSED-001',
      paxos: 'PAXOS-REOPEN-003',
      raft: 'RAFT-REOPEN-005',
      'state-machine': 'SM-LIFE-006',
    },
    rule: 'A closed store rejects every call. Closing it again does not affect the next owner.',
    async run(fixture) {
      const closed = await fixture.createPopulated()
      const before = await closed.readAll()
      await closed.call(['close'])
      const next = await fixture.open()
      for (const call of closed.members()) await closed.expectError(call, 'ClosedError')
      await closed.call(['close'])
      deepEqual(await next.readAll(), before)
    },
  },
  {
    ids: {
      log: 'LOG-POISON-001',
      paxos: 'PAXOS-FAULT-024',
      raft: 'RAFT-FAULT-021',
      'state-machine': 'SM-FAULT-002',
    },
    rule: 'An in-doubt write poisons the store: it rejects every call until reopened and never retries the write.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      const [write] = fixture.api.writes as [MethodCall]
      const failing = fixture.failpoints.arm(fixture.api.inDoubtFailpoint, '1*return(EIO)')
      equal((await storage.expectError(write, 'WriteFailedError'))['inDoubt'], true)
      const { hits } = failing
      for (const call of storage.members())
        if (!['stats', 'open'].includes(call[0])) await storage.expectError(call, 'PoisonedError')
      await storage.call(['close'])
      equal(failing.hits, hits, 'a poisoned store must not retry the write')
      failing.disarm()
      await (await fixture.open()).call(fixture.api.repeatableWrite ?? write)
    },
  },
  {
    ids: {
      log: 'LOG-LIMIT-001',
      paxos: 'PAXOS-META-005',
      raft: 'RAFT-HARDSTATE-006',
      'state-machine': 'SM-REJECT-009',
    },
    rule: 'Arguments of the wrong type or out of range are rejected at any nesting depth, with no effect.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      const before = await storage.readAll()
      for (const [name, ...args] of [...fixture.api.writes, ...fixture.api.reads])
        for (const [at, argument] of args.entries())
          for (const invalid of invalidVariants(argument))
            await storage.expectError([name, ...args.with(at, invalid)], 'InvalidArgumentError')
      deepEqual(await storage.readAll(), before)
    },
  },
  {
    ids: { log: 'LOG-FAULT-011', paxos: 'PAXOS-FAULT-023', raft: 'RAFT-FAULT-020' },
    rule: 'A failed write reports its operation and reason, notifies the observer once, and has no effect.',
    async run(fixture) {
      const hit = new Map<MethodCall, string[]>()
      for (const write of fixture.api.writes) hit.set(write, await findFailpoints(fixture, write))
      const storage = await fixture.createPopulated()
      const before = await storage.readAll()
      for (const [write, sites] of hit)
        for (const site of sites.filter((name) => !/^log\.journal\.|\.(after|read)$/.test(name))) {
          // Above the log layer nothing has been written yet, so even EIO is not in doubt.
          const [error, expectedReason] = site.startsWith('log.') ? ['ENOSPC', 'no_space'] : ['EIO', 'io']
          fixture.events.length = 0
          const failing = fixture.failpoints.arm(site, `return(${error})`)
          const { operation, reason, inDoubt } = await storage.expectError(write, 'WriteFailedError')
          failing.disarm()
          const events = fixture.events.map((event) => [event.event, event['operation'], event['reason']])
          const name = operationName(fixture, write)
          deepEqual(
            [site, operation, reason, inDoubt, ...events],
            [site, name, expectedReason, false, ['failure', name, expectedReason]],
          )
          deepEqual([site, await storage.readAll()], [site, before])
        }
    },
  },
  {
    ids: { log: 'LOG-APPEND-010', paxos: 'PAXOS-META-007', raft: 'RAFT-APPEND-002' },
    rule: 'The observer is notified once per write, with the operation and whether it was committed or deferred.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      for (const write of fixture.api.writes) {
        fixture.events.length = 0
        await storage.call(write)
        const events = fixture.events.map((event) => [
          event.event,
          event['operation'],
          event['durability'] === 'deferred',
        ])
        const isDeferred = fixture.api.deferred.includes(write[0])
        deepEqual(events, [['write', operationName(fixture, write), isDeferred]])
      }
    },
  },
  {
    ids: {
      log: 'LOG-APPEND-005',
      paxos: 'PAXOS-META-006',
      raft: 'RAFT-APPEND-009',
      'state-machine': 'SM-READ-008',
    },
    rule: 'Callers may modify both the buffers they passed in and the buffers they received.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      for (const [name, ...args] of structuredClone(fixture.api.writes) as MethodCall[]) {
        await storage.call([name, ...args])
        const before = structuredClone(await storage.readAll())
        for (const bytes of [...findBuffers(args), ...findBuffers(await storage.readAll())]) bytes.fill(0xee)
        // Clone both sides, because a clone of a Buffer is a plain Uint8Array.
        deepEqual([name, structuredClone(await storage.readAll())], [name, before])
      }
    },
  },
  {
    ids: { log: 'LOG-DEFER-011', paxos: 'PAXOS-APPEND-004', raft: 'RAFT-CONFLICT-001' },
    rule: 'A no-op call does not commit to disk.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      for (const call of fixture.api.noOps ?? []) {
        const sites = await fixture.sitesHit(() => storage.call(call))
        deepEqual([call[0], ...sites.filter((site) => site.startsWith('log.commit'))], [call[0]])
      }
    },
  },
  {
    ids: { paxos: 'PAXOS-FAULT-025', raft: 'RAFT-FAULT-025' },
    rule: 'Ordinary calls reach every failpoint of the store.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      const hit = await fixture.sitesHit(async () => {
        for (const call of [...fixture.api.reads, ...fixture.api.writes]) await storage.call(call)
      })
      // A registry declares the sites of every kind of store, so check only the prefixes that this one uses.
      const prefixes = hit
        .map((name) => name.slice(0, name.indexOf('.') + 1))
        .filter((prefix) => prefix !== 'log.')
      const all = fixture.failpoints.sites().map(({ name }) => name)
      deepEqual(prefixes.length > 0, true)
      deepEqual(
        all.filter((name) => prefixes.some((prefix) => name.startsWith(prefix)) && !hit.includes(name)),
        [],
      )
    },
  },
  {
    ids: { log: 'LOG-FAULT-009', paxos: 'PAXOS-FAULT-022', raft: 'RAFT-FAULT-023' },
    rule: 'Reading a corrupt value throws and notifies the observer. It is never returned or treated as missing.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      for (const read of fixture.api.reads)
        for (const site of await findFailpoints(fixture, read)) {
          fixture.events.length = 0
          const failing = fixture.failpoints.arm(site, 'return')
          await storage.expectError(read, 'CorruptionError')
          failing.disarm()
          deepEqual([read[0], ...fixture.events.map(({ event }) => event)], [read[0], 'corruption'])
        }
    },
  },
  {
    ids: { paxos: 'PAXOS-CODEC-007', raft: 'RAFT-FAULT-024' },
    rule: 'Reading a corrupt metadata record throws CorruptionError instead of returning a default.',
    async run(fixture) {
      const log = await fixture.createStore<LogStore>()
      const storage = await fixture.wrap(log)
      for (const call of fixture.api.setup) await storage.call(call)
      for (const [key, method] of Object.entries(fixture.api.records ?? {}))
        for (const length of [0, 7, 33]) {
          log.writeSync([writeReserved(key as ReservedKey, new Uint8Array(length).fill(0xff))])
          const reader = await fixture.wrap(log)
          await reader.expectError([method], 'CorruptionError')
        }
    },
  },
  {
    ids: { log: 'LOG-OWNER-001', 'state-machine': 'SM-LIFE-007' },
    rule: "A store has one owner: a second open fails with the owner's PID. Closing or a failed open releases the lock.",
    async run(fixture) {
      const owner = await fixture.createPopulated()
      const { owner: lockOwner } = (await fixture.expectOpenError('LogLockedError')) as {
        owner?: { pid?: number }
      }
      equal(lockOwner?.pid, process.pid)
      await owner.call(fixture.api.writes[0] as MethodCall)
      const before = await owner.readAll()
      await owner.call(['close'])
      const failing = fixture.failpoints.arm(fixture.api.openFailpoint, 'return(EIO)')
      await fixture.expectOpenError('WriteFailedError')
      failing.disarm()
      deepEqual(await (await fixture.open()).readAll(), before)
    },
  },
]

const operationName = ({ api }: Fixture, [method]: MethodCall): string =>
  api.operations?.[method] ?? method.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)

async function findFailpoints(fixture: Fixture, call: MethodCall): Promise<string[]> {
  const storage = await fixture.createPopulated()
  return fixture.sitesHit(() => storage.call(call))
}

function* findBuffers(value: unknown): Generator<Uint8Array> {
  if (value instanceof Uint8Array) yield value
  else if (typeof value === 'object' && value !== null)
    for (const part of Object.values(value)) yield* findBuffers(part)
}

const invalidNumbers = [-1, 0.5, Number.NaN, 2 ** 53, '1', null]
const invalidStrings = ['', 'x'.repeat(256), '\ud800', null, {}]
const invalidBytes = ['text', [1, 2], new ArrayBuffer(2), () => 'text', null]
const invalidObjects = ['text', 7, null]

/** Yields copies of `value`, each with one part replaced by an invalid value. */
function* invalidVariants(value: unknown): Generator<unknown> {
  if (typeof value === 'number') yield* invalidNumbers
  else if (typeof value === 'string') yield* invalidStrings
  else if (value instanceof Uint8Array) yield* invalidBytes
  else if (typeof value === 'object' && value !== null) {
    yield* invalidObjects
    for (const [name, part] of Object.entries(value))
      for (const invalid of invalidVariants(part))
        if (name !== 'votedFor' || invalid !== null)
          yield Array.isArray(value) ? value.with(Number(name), invalid) : { ...value, [name]: invalid }
  }
}
