/** Reads the stores that each release has recorded. See docs/appendix/formats.md. */

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test } from 'vitest'
import { clusterExtension } from '../../../cluster/src/cli/tool-extension.ts'
import { Path } from '../../../src/base/files/index.ts'
import { exitCodeForChecks, verifyStores } from '../../../src/cli/check-stores.ts'
import { Applier } from '../../../src/state/index.ts'
import { FileStateMachine, LmdbStateMachine } from '../../../src/state/kv/index.ts'
import { LmdbEnvironment } from '../../../src/storage/lmdb/index.ts'
import { listSharedLogs, openLog, openSharedLog, SharedJournal } from '../../../src/storage/log/index.ts'
import {
  listLmdbLogs,
  openLmdbLog,
  openLmdbLogIn,
  removeLmdbLog,
} from '../../../src/storage/log/lmdb/index.ts'
import { Acceptor, type EntriesMessage, PaxosStorage } from '../../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { sealsOf } from '../../support/seals.ts'
import {
  extract,
  fixtures,
  fixturesWithoutAcceptors,
  fixturesWithoutSnapshotIdx,
  fixtureWithoutIndexes,
} from './extract.ts'

const text = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString()

/** Recovers from the recorded snapshot, and returns its data. */
async function recoverSnapshot(storage: RaftStorage): Promise<string> {
  const { snapshot } = await storage.recover()
  expect([snapshot?.index, snapshot?.term]).toEqual([5, 2])
  expect([snapshot?.membership, snapshot?.control].map(text)).toEqual(['members', 'control'])
  return text(await buffer(storage.snapshots.open(snapshot?.id ?? '')))
}

/** The data of the snapshot is the ID that the log had when it was recorded. */
async function expectRecordedId(storage: RaftStorage): Promise<void> {
  const recordedId = await recoverSnapshot(storage)
  expect(storage.logStore.id).toBe(recordedId)
  expect(storage.snapshots.logIds()).toEqual([recordedId])
}

describe.each(fixtures)('%s', (fixture) => {
  test('keeps the ID of a journal', async () => {
    using storage = RaftStorage.open(extract(fixture, 'journal-with-snapshot'))
    await expectRecordedId(storage)
  })

  test('keeps the ID of a log in a shared journal', async () => {
    using journal = SharedJournal.open(extract(fixture, 'shared-journal-with-snapshot'))
    using storage = RaftStorage.openShared(journal, 'group')
    await expectRecordedId(storage)
  })

  test('keeps the ID of an LMDB log', async () => {
    const directory = extract(fixture, 'lmdb-with-snapshot')
    using storage = new RaftStorage({
      log: openLmdbLog(directory),
      snapshots: SnapshotStore.open(join(directory, 'snapshots')),
    })
    await expectRecordedId(storage)
  })

  test.each(['raft-file', 'raft-lmdb', 'paxos-1'])('keeps the ID that the snapshots of %s record', (name) => {
    const directory = extract(fixture, name)
    using log = openLog(directory)
    using snapshots = SnapshotStore.view(join(directory, 'snapshots'))
    expect(snapshots.logIds()).toEqual([log.id])
  })

  test('lets any log recover from a snapshot of version 2, which records no ID', async () => {
    const snapshots = SnapshotStore.open(extract(fixture, 'snapshot-without-log'))
    expect(snapshots.logIds()).toEqual([])
    using storage = new RaftStorage({ log: openLog(extract(fixture, 'journal-with-snapshot')), snapshots })
    expect(await recoverSnapshot(storage)).toBe('data')
  })

  test.each([
    ['log', 'log'],
    ['shared-journal', 'shared journal'],
  ] as const)(
    'finds the indexes that the seals of the %s have, and none disagrees with a scan',
    async (name, kind) => {
      const directory = new Path(extract(fixture, name))
      const haveIndexes = sealsOf(directory, kind).map(({ rows }) => rows.length > 0)
      expect(new Set(haveIndexes)).toEqual(new Set([fixture !== fixtureWithoutIndexes]))
      const checks = await verifyStores(directory, {})
      // Only Linux has direct I/O.
      const warnings = checks
        .flatMap((check) => check.warnings)
        .filter((text) => !text.startsWith('direct I/O'))
      expect([exitCodeForChecks(checks), warnings]).toEqual([0, []])
    },
  )

  test('reads and extends the shared journal', () => {
    using journal = SharedJournal.open(extract(fixture, 'shared-journal'))
    expect(listSharedLogs(journal)).toEqual(['busy', 'quiet'])
    const [busy, quiet] = [openSharedLog(journal, 'busy'), openSharedLog(journal, 'quiet')]
    expect([...busy.entries()]).toEqual([{ index: 19, value: new Uint8Array(9000).fill(19) }])
    quiet.writeSync([{ kind: 'append', entries: [Buffer.from('entry 20')] }])
    expect(quiet.read(0, 21).map(text)).toEqual(Array.from({ length: 21 }, (_, index) => `entry ${index}`))
    expect([text(quiet.getMeta('small')), text(quiet.getMeta('large'))]).toEqual([
      'vote',
      'large'.repeat(1000),
    ])
  })

  test('keeps truncated entries of the LMDB log hidden, also after it is written and reopened', () => {
    const directory = extract(fixture, 'truncated-lmdb-log')
    for (const expected of [
      [0, 1],
      [0, 1, 255],
    ]) {
      using log = openLmdbLog(directory)
      expect(Array.from(log.entries(), ({ value }) => value[0])).toEqual(expected)
      expect(log.audit()).toEqual([])
      log.writeSync([{ kind: 'append', entries: [Buffer.of(255)] }])
    }
  })

  test('notices a damaged name of the LMDB log', () => {
    const directory = extract(fixture, 'truncated-lmdb-log')
    const file = join(directory, 'data.mdb')
    writeFileSync(file, readFileSync(file, 'latin1').replaceAll(/(?<!cata)log\0/g, 'lof\0'), 'latin1')
    expect(() => openLmdbLog(directory, { create: true })).toThrow('its database is missing')
  })

  test('lists and removes the LMDB log', () => {
    using environment = LmdbEnvironment.open(extract(fixture, 'truncated-lmdb-log'))
    expect(listLmdbLogs(environment)).toEqual(['log'])
    removeLmdbLog(environment, 'log')
    expect(listLmdbLogs(environment)).toEqual([])
  })

  test('reads each kind of Raft entry', () => {
    using storage = RaftStorage.open(extract(fixture, 'entry-kinds'))
    expect(storage.log.entries(1, 5).map(({ kind, data }) => [kind, data && text(data)])).toEqual([
      ['command', 'data'],
      ['noop', 'data'],
      ['config', 'data'],
      ['noop', undefined],
    ])
  })

  test('reads each kind of database in an LMDB environment', () => {
    using environment = LmdbEnvironment.open(extract(fixture, 'lmdb-environment'))
    expect(listLmdbLogs(environment)).toEqual(['paxos'])
    const mode = environment.openDatabase('settings', { create: false })?.get(Buffer.from('mode'))
    expect(new TextDecoder().decode(mode)).toBe('fast')
    using storage = new PaxosStorage({ log: openLmdbLogIn(environment, 'paxos') })
    const ballot = { configId: 1, n: 2, priority: 3, pid: 4 }
    expect([storage.getPromise(), storage.getAcceptedRound()]).toEqual([ballot, ballot])
    expect([storage.getSnapshot(), storage.getDecidedIdx(), storage.getSuffix(1)]).toEqual([
      'snapshot',
      2,
      ['large'.repeat(2000)],
    ])
    expect(storage.getStopsign()).toEqual({ nextConfig: { configurationId: 2, nodes: [1, 2] } })
    using recreated = openLmdbLogIn(environment, 'removed', { create: true })
    expect([recreated.nextIndex, recreated.getMeta('small')]).toEqual([0, undefined])
  })

  test.each([
    ['log', ['log']],
    ['entry-kinds', ['Raft storage']],
    ['lmdb-environment', ['Paxos storage']],
    ['raft-file', ['Raft storage', 'snapshots', 'state machine on files']],
    ['raft-lmdb', ['Raft storage', 'snapshots', 'state machine on LMDB']],
    ['paxos-1', ['Paxos storage', 'snapshots']],
  ])('verifies %s', async (name, kinds) => {
    const checks = await verifyStores(new Path(extract(fixture, name)), { extension: clusterExtension })
    expect([exitCodeForChecks(checks), checks.map(({ kind }) => kind)]).toEqual([0, kinds])
  })

  test.each([
    ['log', openLog],
    ['lmdb-log', openLmdbLog],
  ])('reads and extends the %s', (name, open) => {
    const log = open(extract(fixture, name))
    onTestFinished(() => log.close())
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(100, 100)] }])
    expect([log.firstIndex, log.nextIndex]).toEqual([10, 101])
    expect(log.read(10, 101).map((entry) => Buffer.from(entry))).toEqual(
      Array.from({ length: 91 }, (_, at) => Buffer.alloc(100, at + 10)),
    )
    const meta = ['small', 'large'].map((key) => text(log.getMeta(key)))
    expect(meta).toEqual(['vote', 'large'.repeat(1000)])
  })
})

describe.each(fixtures.filter((fixture) => fixture !== fixtureWithoutIndexes))(
  'the Applier of %s',
  (fixture) => {
    test.each(['state', 'snapshot'])('continues from its %s, and applies the next entry', async (source) => {
      const storage = RaftStorage.open(extract(fixture, 'applier'))
      const machine = new FileStateMachine(storage)
      if (source === 'snapshot') await machine.disk.discard?.()
      const { applier, recovery } = await Applier.open(storage, machine)
      onTestFinished(() => applier.close())
      expect(text(recovery.membership)).toBe('members')
      expect(applier.applied).toEqual({ index: 3, term: 7, time: 1000, revision: 1, version: 1 })
      await applier.apply({ index: 4, term: 7 })
      expect(applier.applied).toEqual({ index: 4, term: 7, time: 2000, revision: 2, version: 1 })
      const values = ['in-snapshot', 'in-log'].map((key) => text(machine.get(Buffer.from(key))?.value))
      expect(values).toEqual(['at 1000', 'at 2000'])
      await expect(applier.compact()).rejects.toThrow('entry 2 changes the members')
    })
  },
)

describe.each(fixtures.filter((fixture) => !fixturesWithoutSnapshotIdx.includes(fixture)))(
  'the Paxos storage of %s',
  (fixture) => {
    test('lets a snapshot that no write has used cover the next trim, and no later one', () => {
      using storage = PaxosStorage.open(extract(fixture, 'paxos-unused-snapshot'))
      storage.trim(3)
      expect(storage.getSnapshot()).toBe('abc')
      expect(() => storage.trim(4)).toThrow('cover only the first 3 entries')
    })

    test('recovers from the file that has replaced the snapshot in its log', async () => {
      using storage = PaxosStorage.open(extract(fixture, 'paxos-snapshot-file'))
      const { snapshot, replayFrom, membership } = await storage.recover()
      expect([replayFrom, text(membership), storage.getSuffix(3)]).toEqual([3, 'members', ['d']])
      expect(text(await buffer(storage.snapshots.open(snapshot?.id ?? '')))).toBe('abc')
      // Release 0.1.0 has kept the snapshot in the log, whereas later ones delete it with the trim that passes it.
      const covered = fixturesWithoutAcceptors.includes(fixture) ? 1 : 0
      expect(() => storage.getSnapshot()).toThrow(
        `it covers ${covered} entries, but the log begins at index 3`,
      )
    })
  },
)

/** Opens the acceptor of each backend, and returns it with its machine. */
const acceptors = {
  'acceptor-journal'(directory: string) {
    const acceptor = Acceptor.open(directory)
    return { acceptor, machine: new FileStateMachine(acceptor) }
  },
  'acceptor-shared-journal'(directory: string) {
    const journal = SharedJournal.open(directory)
    onTestFinished(() => journal.close())
    const acceptor = Acceptor.openShared(journal, 'group')
    return { acceptor, machine: new FileStateMachine(acceptor) }
  },
  'acceptor-lmdb'(directory: string) {
    const snapshots = SnapshotStore.open(join(directory, 'snapshots'))
    const acceptor = new Acceptor({ log: openLmdbLog(directory), snapshots })
    return { acceptor, machine: new LmdbStateMachine(join(directory, 'state')) }
  },
}

describe.each(fixtures.filter((fixture) => !fixturesWithoutAcceptors.includes(fixture)))('%s', (fixture) => {
  describe.each(Object.entries(acceptors))('%s', (name, open) => {
    test('passes verification', async () => {
      const checks = await verifyStores(new Path(extract(fixture, name)))
      const state = `state machine on ${name === 'acceptor-lmdb' ? 'LMDB' : 'files'}`
      expect([exitCodeForChecks(checks), checks.map(({ kind }) => kind)]).toEqual([
        0,
        ['Paxos acceptor', 'snapshots', state],
      ])
    })

    test.each([
      ['state', { index: 3, time: 2000, revision: 2 }],
      ['snapshot', { index: 2, time: 1000, revision: 1 }],
    ])('continues from its %s, and accepts the next round', async (source, position) => {
      const { acceptor, machine } = open(extract(fixture, name))
      if (source === 'snapshot') await machine.disk.discard?.()
      await using applier = (await Applier.open(acceptor, machine)).applier
      expect(applier.applied).toEqual({ ...position, term: 0, version: 1 })
      const ballot = { configId: 0, n: 5, priority: 2 ** 53 - 1, pid: 6 }
      expect(acceptor.read(ballot, 1)).toEqual({ kind: 'trimmed' })
      const suffix = acceptor.read(ballot, 2)
      const round = { configId: 0, n: 2, priority: 3, pid: 4 }
      expect(suffix).toMatchObject({ kind: 'entries', round, end: 5, decided: 4 })

      await acceptor.accept({ ...(suffix as EntriesMessage), round: ballot, decided: 5 })
      await applier.apply()
      const keys = ['in-snapshot', 'in-state', 'decided', 'undecided']
      const values = keys.map((key) => text(machine.get(Buffer.from(key))?.value))
      expect(values).toEqual(['at 1000', 'at 2000', 'at 3000', 'at 4000'])
    })
  })
})
