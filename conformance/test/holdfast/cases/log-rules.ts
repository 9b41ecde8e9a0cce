/** Rules for a single log-based storage kind that cannot be expressed as histories. */
import { deepEqual, equal, ok, throws } from 'node:assert/strict'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Codec, LogOp, LogStore } from 'holdfast'
import { PaxosStorage } from 'holdfast/paxos'
import type { Rule } from './rules.ts'

const append = (...values: string[]): LogOp => ({ kind: 'append', entries: values.map(bytes) })
const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text))
const text = (value: Uint8Array | undefined): string | undefined => value && Buffer.from(value).toString()

export const logRules: readonly Rule[] = [
  {
    ids: { log: 'LOG-READ-011' },
    rule: 'An entry iterator sees concurrent writes and removals, and throws once the log is closed.',
    async run(fixture) {
      const log = await fixture.openStore<LogStore>()
      log.writeSync([append('a', 'b', 'c', 'd')])
      const iterator = log.entries()
      equal(iterator.next().value.index, 0)
      log.writeSync([
        { kind: 'trim', upTo: 2 },
        { kind: 'replaceSuffix', from: 3, entries: [bytes('x'), bytes('y')] },
      ])
      deepEqual(
        [iterator.next().value, iterator.next().value],
        [
          { index: 2, value: bytes('c') },
          { index: 3, value: bytes('x') },
        ],
      )
      log.close()
      throws(() => iterator.next(), { name: 'ClosedError' })
    },
  },
  {
    ids: { log: 'LOG-META-006' },
    rule: 'Any key of 1 to 255 bytes is valid for metadata, and distinct keys never collide.',
    async run(fixture) {
      const names = [
        '\0',
        '\x01',
        '\x02',
        'L',
        'M',
        'cursor',
        '__proto__',
        'a',
        'A',
        'aa',
        'é',
        'e\u0301',
        '😀',
        '\xff\xff',
        'k'.repeat(255),
      ]
      const log = await fixture.openStore<LogStore>()
      log.writeSync([append('entry')])
      log.writeSync(names.map((key) => ({ kind: 'setMeta', key, value: bytes(`value of ${key}`) })))
      log.close()
      const reopened = await fixture.openStore<LogStore>()
      deepEqual(
        names.map((key) => text(reopened.getMeta(key))),
        names.map((key) => `value of ${key}`),
      )
      deepEqual([reopened.nextIndex, text(reopened.get(0)), reopened.getMeta('AA')], [1, 'entry', undefined])
    },
  },
  {
    ids: { log: 'LOG-TRIM-013' },
    rule: 'Trimming reclaims disk space.',
    async run(fixture) {
      const log = await fixture.openStore<LogStore>()
      const entry = new Uint8Array(1024 * 1024)
      for (let count = 1; count <= 40; count++)
        log.writeSync([
          { kind: 'append', entries: [entry] },
          { kind: 'trim', upTo: count },
        ])
      const { sizeBytes } = log.stats()
      ok(sizeBytes < 20 * entry.length, `The empty log still occupies ${sizeBytes} bytes`)
    },
  },
  {
    ids: { log: 'LOG-DEFER-008' },
    rule: 'A commit or flush that fails with ENOSPC keeps deferred operations for the next attempt.',
    async run(fixture) {
      const log = await fixture.openStore<LogStore>()
      log.defer([{ kind: 'setMeta', key: 'a', value: bytes('deferred') }])
      const failing = fixture.failpoints.arm('log.commit.inside', 'return(ENOSPC)')
      for (const write of [() => log.writeSync([append('x')]), () => log.flushSync()])
        throws(write, { name: 'WriteFailedError' })
      failing.disarm()
      equal(text(log.getMeta('a')), 'deferred')
      log.flushSync()
      log.abort()
      const reopened = await fixture.openStore<LogStore>()
      deepEqual([text(reopened.getMeta('a')), reopened.nextIndex], ['deferred', 0])
    },
  },
  {
    ids: { log: 'LOG-WRITE-005' },
    rule: 'When a write is in doubt, the writes queued after it fail too.',
    async run(fixture) {
      const log = await fixture.openStore<LogStore>()
      const failing = fixture.failpoints.arm('log.commit.inside', '1*return(EIO)')
      const outcomes = await Promise.allSettled(['a', 'b', 'c'].map((value) => log.write([append(value)])))
      failing.disarm()
      deepEqual(
        outcomes.map(({ status }) => status),
        ['rejected', 'rejected', 'rejected'],
      )
      log.close()
      equal((await fixture.openStore<LogStore>()).nextIndex, 0)
    },
  },
  {
    ids: { log: 'LOG-LIMIT-009' },
    rule: 'A commit may have more than 65,535 entries.',
    async run(fixture) {
      const log = await fixture.openStore<LogStore>()
      log.writeSync([append(...Array.from({ length: 70_000 }, (_, index) => `${index}`))])
      log.abort()
      const reopened = await fixture.openStore<LogStore>()
      deepEqual(
        [reopened.nextIndex, text(reopened.get(65_536)), text(reopened.get(69_999))],
        [70_000, '65536', '69999'],
      )
    },
  },
  {
    ids: { log: 'LOG-OPEN-001' },
    rule: 'A log with a missing file either recovers all entries or throws CorruptionError, even with create set.',
    async run(fixture) {
      const log = await fixture.openStore<LogStore>()
      log.writeSync([append('a')])
      log.close()
      const backup = `${fixture.directory}-kept`
      // In-memory stores have no files.
      if (existsSync(fixture.directory)) cpSync(fixture.directory, backup, { recursive: true })
      for (const file of existsSync(backup) ? readdirSync(backup) : []) {
        rmSync(fixture.directory, { recursive: true })
        cpSync(backup, fixture.directory, { recursive: true })
        rmSync(join(fixture.directory, file))
        const found = await fixture.openStore<LogStore>().catch((error: Error) => error)
        deepEqual(
          [file, found instanceof Error ? found.name : found.nextIndex],
          [file, found instanceof Error ? 'CorruptionError' : 1],
        )
        if (!(found instanceof Error)) found.close()
      }
    },
  },
  {
    ids: { log: 'LOG-REOPEN-007' },
    rule: 'Unrelated files in the directory, such as lost+found, are ignored and preserved (etcd #9743).',
    async run(fixture) {
      mkdirSync(join(fixture.directory, 'lost+found'), { recursive: true })
      writeFileSync(join(fixture.directory, 'notes.txt'), 'not a log')
      const log = await fixture.openStore<LogStore>()
      log.writeSync([append('a')])
      writeFileSync(join(fixture.directory, '00000001.wal'), '')
      log.close()
      equal((await fixture.openStore<LogStore>()).nextIndex, 1)
      equal(readFileSync(join(fixture.directory, 'notes.txt'), 'utf8'), 'not a log')
    },
  },
  {
    ids: { raft: 'RAFT-APPEND-008' },
    rule: 'The kind and arbitrary binary data of an entry round-trip.',
    async run(fixture) {
      const storage = await fixture.createPopulated()
      const entries = [
        { index: 4, term: 3, kind: 'noop', data: new Uint8Array() },
        { index: 5, term: 3, kind: 'config', data: Uint8Array.from({ length: 256 }, (_, byte) => byte) },
      ]
      await storage.call(['appendSync', entries])
      deepEqual(await storage.call(['entries', 4, 6]), entries)
    },
  },
  {
    ids: { paxos: 'PAXOS-CODEC-003' },
    rule: 'Custom codecs determine the stored bytes. They may reuse buffers and reject values.',
    async run(fixture) {
      const buffer = new Uint8Array(2)
      const codec: Codec<string> = {
        encode(value) {
          if (value.length !== 2) throw new Error('Expected two characters')
          buffer.set(bytes([...value].reverse().join('')))
          return buffer
        },
        decode(value) {
          if (value.length !== 2) throw new Error('Expected two bytes')
          return [...(text(value) ?? '')].reverse().join('')
        },
      }
      const log = await fixture.openStore<LogStore>()
      const storage = new PaxosStorage<string, string>({ log }, { entryCodec: codec, snapshotCodec: codec })
      storage.appendEntries(['ab', 'cd'])
      storage.setSnapshot('ef')
      deepEqual(
        [log.read(0, 2).map(text), storage.getSuffix(0), storage.getSnapshot()],
        [['ba', 'dc'], ['ab', 'cd'], 'ef'],
      )
      throws(() => storage.appendEntries(['gh', 'x', 'ij']), { name: 'InvalidArgumentError' })
      equal(storage.getLogLen(), 2)
      log.writeSync([append('xyz')])
      throws(() => storage.getSuffix(0), { name: 'CorruptionError' })
    },
  },
]
