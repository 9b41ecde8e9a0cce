import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog, openSharedLog, removeSharedLog, SharedJournal } from '../../src/api/holdfast.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { Path } from '../../src/base/files/index.ts'
import { sealsOf } from '../support/seals.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

test('verify lists each corruption in a store, and gives its advice once', async () => {
  const directory = temporaryDirectory()
  const log = openLog(directory, { create: true, segmentBytes: 4096 })
  for (let count = 0; count < 8; count++)
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(3000, 'x')] }])
  log.close()
  for (const number of [1, 3, 5]) {
    const path = join(directory, `segment-000000000${number}`)
    writeFileSync(path, readFileSync(path).fill('y', 2000, 2001))
  }
  const { code, stdout } = await run(['verify', directory])
  expect(code).toBe(1)
  expect(stdout.match(/segment-\d+/g), stdout).toHaveLength(3)
  expect(stdout.match(/rebuild/g), stdout).toHaveLength(1)
})

test.for(['log', 'shared journal'] as const)(
  'verify warns once of a wrong index in a %s, and not of a lost one',
  async (kind) => {
    const directory = temporaryDirectory()
    const options = { create: true, segmentBytes: 16_384 }
    const owner = kind === 'log' ? openLog(directory, options) : SharedJournal.open(directory, options)
    const logs =
      owner instanceof SharedJournal
        ? ['a', 'b'].map((name) => openSharedLog(owner, name, { create: true }))
        : [owner]
    for (let count = 0; count < 12; count++)
      logs[count % logs.length]?.writeSync([{ kind: 'append', entries: [Buffer.alloc(5000)] }])
    owner.close()
    const [lost, wrong] = sealsOf(new Path(directory), kind)
    lost?.erase()
    expect((await run(['verify', directory])).stdout).not.toContain('index')
    wrong?.rows[0]?.writeDoubleLE(1000)
    wrong?.write(wrong.rows)
    const { code, stdout } = await run(['verify', directory])
    expect(code).toBe(0)
    expect(stdout.match(/warning: the index in \S+ disagrees/g), stdout).toEqual([
      'warning: the index in segment-0000000002 disagrees',
    ])
    expect(stdout).toContain(`${12 / logs.length} entries, no corruption`)
  },
)

test('the error and verify give the same advice for corrupt entries in a shared journal, and it works', async () => {
  const directory = temporaryDirectory()
  const [create, data] = [{ create: true }, Buffer.from('damaged')]
  let journal = SharedJournal.open(directory, { ...create, segmentBytes: 16_384 })
  const entries = [{ index: 1, term: 1, kind: 'command', data }] as const
  const hardState = { currentTerm: 1, votedFor: 1, commit: 1 }
  await RaftStorage.openShared(journal, 'raft', create).save({ hardState, entries })
  PaxosStorage.openShared(journal, 'paxos', create).appendEntry(data)
  openSharedLog(journal, 'removed', create).writeSync([{ kind: 'append', entries: [data] }])
  const intact = openSharedLog(journal, 'intact', create)
  for (let count = 0; count < 3; count++)
    intact.writeSync([{ kind: 'append', entries: [Buffer.alloc(9000)] }])
  journal.close()
  for (const name of readdirSync(directory).filter((name) => name.startsWith('segment-'))) {
    const path = join(directory, name)
    writeFileSync(path, readFileSync(path, 'latin1').replaceAll('damaged', 'DAMAGED'), 'latin1')
  }

  const { stdout } = await run(['verify', directory])
  const advice = Array.from(stdout.matchAll(/advice: (.*)/g), ([, text]) => text)
  expect(advice, stdout).toEqual(Array(3).fill(expect.stringMatching(/^Repair only the logs/)))

  journal = SharedJournal.open(directory)
  const raft = RaftStorage.openShared(journal, 'raft')
  expect(() => raft.log.entries(1, 2)).toThrow(advice[0])
  raft.log.purge(await raft.snapshots.write({ index: 1, term: 1 }, Buffer.from('state')))
  const paxos = PaxosStorage.openShared(journal, 'paxos')
  expect(() => paxos.getEntries(0, 1)).toThrow(advice[0])
  paxos.writeAtomically([
    { kind: 'setDecidedIdx', index: 1 },
    { kind: 'setSnapshot', snapshot: 'state' },
    { kind: 'setCompactedIdx', index: 1 },
    { kind: 'trim', upTo: 1 },
  ])
  removeSharedLog(journal, 'removed')
  journal.close()
  expect(await run(['verify', directory])).toMatchObject({ code: 0 })
})

test('verify does not count a Paxos snapshot that the log is trimmed beyond', async () => {
  const directory = temporaryDirectory()
  const warnsOfMissingState = async (upTo: number) => {
    using storage = PaxosStorage.open(directory, { create: true, allowUncoveredTrims: true })
    storage.setDecidedIdx(storage.appendEntry('entry'))
    if (upTo === 1) storage.setSnapshot('state')
    storage.trim(upTo)
    storage.flushSync()
    return (await run(['verify', directory])).stdout.includes('a state kept elsewhere')
  }
  expect([await warnsOfMissingState(1), await warnsOfMissingState(2)]).toEqual([false, true])
})
