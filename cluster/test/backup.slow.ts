/** Backs up and restores members on real files and an in-memory network. Only the wall clock is faked. */

import { cpSync, existsSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Protocol } from 'holdfast/internal'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import { expect, onTestFinished, vi } from 'vitest'
import { Path } from '../../src/base/files/index.ts'
import { initStore } from '../../test/support/init-store.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { createBackup } from '../src/cli/backup.ts'
import { restoreStore } from '../src/cli/restore.ts'
import { type KeyValue, openKeyValue, openMember } from '../src/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'

const hourMs = 3_600_000
const timeoutMs = 100_000

/** Members with odd IDs use LMDB. */
function createSite(protocol: Protocol) {
  const [home, network] = [temporaryDirectory(), new MemoryNetwork()]
  const path = (name: string | number) => new Path(join(home, `${name}`))
  const optionsOf = (id: number, founders: readonly number[]) => ({
    protocol,
    id,
    directory: initStore(path(id).absolute),
    cluster: `founded-by-${founders[0]}`,
    members: Object.fromEntries(founders.map((founder) => [founder, `member-${founder}:1`])),
    address: `member-${id}:1`,
    transport: network.transport(),
    timeoutMs,
  })
  async function open(id: number, founders = [id], snapshotAfterBytes?: number): Promise<KeyValue> {
    const kv = await openKeyValue({
      ...optionsOf(id, founders),
      snapshotAfterBytes,
      backend: id % 2 === 1 ? 'lmdb' : 'file',
    })
    onTestFinished(() => kv.close())
    return kv
  }
  async function add(founder: KeyValue, id: number): Promise<KeyValue> {
    const { member } = founder
    const [joined] = await Promise.all([
      open(id, [member.status.id]),
      member.members.add(id, `member-${id}:1`),
    ])
    return joined
  }
  const backUp = (id: number, to: string, options: Parameters<typeof createBackup>[2] = { timeout: '100' }) =>
    createBackup(path(id), path(to), options)
  const restore = (from: string, id: number) => restoreStore(path(from), path(id))
  return { path, optionsOf, open, add, backUp, restore }
}

/** Returns a function that sets the offset of the wall clock. */
function fakeWallClock(): (offsetMs: number) => void {
  const { now } = Date
  const clock = vi.spyOn(Date, 'now')
  onTestFinished(() => clock.mockRestore())
  return (offsetMs) => void clock.mockImplementation(() => now() + offsetMs)
}

async function takeToken(kv: KeyValue): Promise<number> {
  return (await kv.put('lock', 'held')).revision
}

forEachProtocol((protocol, test) => {
  test('backs up a member only if a quorum has confirmed its position', async () => {
    const { path, open, add, backUp, restore } = createSite(protocol)
    const first = await open(1)
    const second = await add(first, 2)
    cpSync(path(2).absolute, path(4).absolute, { recursive: true, filter: (name) => !name.endsWith('.sock') })
    await first.put('key', 'committed')
    await backUp(2, 'current')
    await restore('current', 12)
    expect(`${(await (await open(12)).get('key'))?.value}`).toBe('committed')

    // The member that answers has more than the store next to its socket.
    symlinkSync(path(2).join('admin.sock').absolute, path(4).join('admin.sock').absolute)
    await expect(backUp(4, 'stale')).rejects.toThrow(
      /has applied index \d+, but no snapshot there reaches it/,
    )

    await first.put('key', 'later')
    await second.close()
    await expect(backUp(1, 'stale', { timeout: '0.1' })).rejects.toThrow(/quorum.*"holdfast-cluster restore"/)
    await expect(backUp(2, 'stale')).rejects.toThrow(/Cannot reach a member.*"holdfast-cluster restore"/)
    expect(existsSync(path('stale').absolute)).toBe(false)
  })

  test.each(['backup', 'directory'])(
    'a restored %s of a member without a stored snapshot has its idempotency keys',
    async (source) => {
      const { path, open, backUp, restore } = createSite(protocol)
      const old = await open(1, [1], 1000)
      await old.put('a', 'first', { idempotencyKey: 'once' })
      while (path(1).join('snapshots').names().length > 0) await old.put('b', Buffer.alloc(1000))
      const { sha256 } = await old.digest()
      if (source === 'backup') await backUp(1, 'backup')
      await old.close()
      // Only a backup can change the backend.
      const id = source === 'backup' ? 12 : 11
      await restore(source === 'backup' ? 'backup' : '1', id)
      const kv = await open(id)
      await expect(kv.put('a', 'again', { idempotencyKey: 'once' })).rejects.toMatchObject({
        code: 'HOLDFAST_RESULT_LOST',
      })
      expect((await kv.digest()).sha256).toBe(sha256)
    },
  )

  test('does not take a disputed state for current', async () => {
    const { optionsOf, backUp } = createSite(protocol)
    const open = (id: number) =>
      openMember({
        ...optionsOf(id, [1, 2]),
        machine: { apply() {}, save: () => [new Uint8Array()], load() {}, checksum: () => id },
        onEvent() {},
      })
    await using first = await open(1)
    await using _second = await open(2)
    await vi.waitFor(() => expect(first.status.isStateDisputed).toBe(true), timeoutMs)
    await expect(backUp(1, 'backup')).rejects.toThrow('may have a wrong state')
  })

  test('issues higher revisions after every restore, and keeps the old ones', async () => {
    const { open, add, backUp, restore } = createSite(protocol)
    const setClock = fakeWallClock()
    let kv = await open(1)
    await kv.put('old', 'a')
    await kv.setQuota(1000)
    await kv.member.snapshot()
    await kv.put('old', 'b')
    await backUp(1, 'first')
    const tokens = [await takeToken(kv)]
    for (const id of [11, 21]) {
      await kv.close()
      await restore('first', id)
      kv = await open(id)
      tokens.push(await takeToken(kv))
    }
    const joined = await add(kv, 22)
    const { revision } = await joined.put('new', 'c')
    expect(revision).toBe(Number(tokens.at(-1)) + 1)
    expect((await joined.digest()).sha256).toBe((await kv.digest()).sha256)
    await backUp(21, 'second')
    // The backup lacks this write, whose token replaces the earlier one of the same cluster.
    tokens.splice(-1, 1, await takeToken(kv))
    await Promise.all([kv.close(), joined.close()])

    await restore('second', 31)
    setClock(200 * 366 * 24 * hourMs)
    await expect(open(31)).rejects.toThrow('the system clock')
    setClock(-24 * hourMs)
    kv = await open(31)
    tokens.push(await takeToken(kv))
    expect(tokens).toEqual([...new Set(tokens)].filter(Number.isSafeInteger).sort((a, b) => a - b))
    expect(await kv.get('old')).toMatchObject({ createRevision: 1, modRevision: 3 })
    expect(await kv.get('new')).toMatchObject({ modRevision: revision })
    expect(kv.store.size().quotaBytes).toBe(1000)
  })

  test('jumps once for an in-memory machine whose backup has no command', async () => {
    const { optionsOf, backUp, restore } = createSite(protocol)
    const run = async (id: number, use: (propose: () => Promise<number>) => Promise<unknown>) => {
      await using member = await openMember<null, number>({
        ...optionsOf(id, [id]),
        machine: {
          version: 2,
          minVersion: 2,
          apply: (_, { revision }) => revision,
          save: () => [new Uint8Array()],
          load() {},
        },
      })
      return await use(() => member.propose(null))
    }
    await run(1, () => backUp(1, 'empty'))
    await restore('empty', 11)
    const revision = Number(await run(11, (propose) => propose()))
    expect(revision).toBeGreaterThan(1e9)
    expect(await run(11, (propose) => propose())).toBe(revision + 1)
  })
})
