/** The `holdfast` command on a shared journal. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openSharedLog, SharedJournal } from '../../src/api/holdfast.ts'
import { MemorySnapshotStore, RaftStorage } from '../../src/api/raft.ts'
import { decorate, Path } from '../../src/base/files/index.ts'
import { verifyStores } from '../../src/cli/check-stores.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

const append = (text: string, bytes = text.length) =>
  [{ kind: 'append', entries: [Buffer.alloc(bytes, text)] }] as const

test('init --shared creates a journal once, which verify accepts while it is empty', async () => {
  const directory = join(temporaryDirectory(), 'groups')
  expect(await run(['init', '--shared', directory])).toMatchObject({ code: 0 })
  expect(await run(['init', directory])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('already'),
  })
  expect(await run(['verify', directory])).toMatchObject({ code: 0 })
  SharedJournal.open(directory).close()
})

test('inspect, verify and dump show each log of an open journal, and blame only the corrupt one', async () => {
  const directory = temporaryDirectory()
  using journal = SharedJournal.open(directory, { create: true, segmentBytes: 16_384 })
  const open = (name: string) => openSharedLog(journal, name, { create: true })
  const [plain, raft] = [
    open('plain'),
    new RaftStorage({ log: open('raft'), snapshots: new MemorySnapshotStore() }),
  ]
  raft.saveSync({ hardState: { currentTerm: 3, votedFor: 1 } })
  for (const text of ['first', 'second', 'x', 'y'])
    plain.writeSync(append(text, text.length > 1 ? text.length : 9000))

  const { stdout } = await run(['inspect', directory])
  expect(stdout).toMatch(/log "plain": log, open in[\s\S]*log "raft": Raft storage/)
  expect((await run(['dump', directory])).stdout).toMatch(/plain.*first/)
  expect((await run(['dump', directory, '--log', 'plain', '--to', '2'])).stdout).toMatch(/first[\s\S]*second/)
  expect(await run(['verify', directory])).toMatchObject({ code: 0 })

  const path = join(directory, readdirSync(directory).find((name) => name.startsWith('segment-')) ?? '')
  writeFileSync(path, readFileSync(path, 'latin1').replace('first', 'fxrst'), {
    encoding: 'latin1',
    flag: 'r+',
  })
  expect(await verifyStores(new Path(directory))).toMatchObject([
    { log: 'plain', items: 3, errors: [{ index: 0 }] },
    { log: 'raft', errors: [] },
  ])
})

/** Returns a journal on a simulated disk, and a function that writes about one segment in each round. */
function simulatedJournal() {
  const disk = new SimulatedDisk()
  const journal = SharedJournal.open('/j', { create: true, segmentBytes: 16_384, fileSystem: disk })
  const open = (name: string) => openSharedLog(journal, name, { create: true })
  const [busy, quiet] = [open('busy'), open('quiet')]
  const write = (rounds: number) => {
    for (let round = 0; round < rounds; round++) {
      quiet.writeSync(append('q'))
      busy.writeSync([{ kind: 'trim', upTo: busy.nextIndex }, ...append('b', 9000)])
    }
  }
  return { disk, journal, busy, quiet, write }
}

test('verify tries again as often as the owner rewrites a segment that it has not pinned yet', async () => {
  const { disk, write } = simulatedJournal()
  write(3)
  let races = 0
  let isTailRead = false
  const racing = decorate(disk, {
    openSync(path, mode) {
      // An attempt reads the lock file, then the last two segments, and then pins the oldest.
      const oldest = disk
        .readdirSync('/j')
        .map(({ name }) => name)
        .sort()
        .find((name) => name.startsWith('segment'))
      if (path.endsWith('holdfast.lock')) isTailRead = true
      else if (isTailRead && path.endsWith(`${oldest}`) && races++ < 8) {
        isTailRead = false
        write(30)
      }
      return disk.openSync(path, mode)
    },
  })
  expect(await verifyStores(new Path('/j', racing))).toMatchObject([{ errors: [] }, { errors: [] }])
  expect(races).toBeGreaterThan(8)
})

test('verify tries again while the owner rewrites one segment after another into the same tail', async () => {
  const { disk, busy, quiet } = simulatedJournal()
  for (let count = 0; count < 20; count++) {
    quiet.writeSync(append('q'))
    busy.writeSync(append('b', count < 19 ? 15_000 : 2000))
  }
  // Too little space for spare segments, which would keep their names.
  disk.capacityBytes = disk.usedBytes + 50_000
  busy.writeSync([{ kind: 'trim', upTo: 20 }])
  let races = 0
  const racing = decorate(disk, {
    openSync(path, mode) {
      if (path.endsWith('segment-0000000001') && races++ < 6) busy.writeSync(append('b', 1024))
      return disk.openSync(path, mode)
    },
  })
  expect(await verifyStores(new Path('/j', racing))).toMatchObject([
    { errors: [] },
    { errors: [], items: 20 },
  ])
})

test('verify blames a missing value file only on its log', async () => {
  const { disk, quiet } = simulatedJournal()
  quiet.writeSync([{ kind: 'setMeta', key: 'large', value: new Uint8Array(5000) }])
  disk.unlinkSync('/j/value-0000000001')
  expect(await verifyStores(new Path('/j', disk))).toMatchObject([
    { log: 'busy', errors: [] },
    { log: 'quiet', errors: [{ file: 'value-0000000001' }] },
  ])
})

test('verify --log reports a corrupt last segment, and not a missing log', async () => {
  const { disk, journal } = simulatedJournal()
  journal.close()
  disk.flipBit('/j/segment-0000000001', 100)
  expect(await verifyStores(new Path('/j', disk), { log: 'quiet' })).toMatchObject([
    { errors: [{ reason: 'corrupt' }] },
  ])
})
