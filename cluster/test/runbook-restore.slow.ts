/** Follows the passages of cluster/docs/runbook.md that choose the data to keep, on real files. */

import { join } from 'node:path'
import { openLogView } from 'holdfast'
import { type Ballot, compareBallots, zeroBallot } from 'holdfast/paxos'
import type { LogId } from 'holdfast/raft'
import { expect, onTestFinished, vi } from 'vitest'
import { read } from '../../test/support/document-examples.ts'
import { initStore } from '../../test/support/init-store.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import {
  type KeyValue,
  MemoryNetwork,
  openKeyValue,
  type Protocol,
  ResultLostError,
} from '../src/api/cluster.ts'
import { run } from './cli/command.ts'
import { forProtocol } from './engines/engine-test.ts'

const timeoutMs = 100_000

interface Source {
  readonly path: string
  readonly lastEntry?: LogId
  readonly acceptedRound?: Ballot
  readonly nextIndex?: number
  readonly decidedIndex?: number
}

async function holdfast(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(words)
  expect(code, stdout + stderr).toBe(0)
  return stdout
}

function createSite(protocol: Protocol) {
  const [home, network] = [temporaryDirectory(), new MemoryNetwork({ manual: true })]
  // By itself, the network would spin while a message is delayed.
  const timer = setInterval(() => network.step(), 1)
  onTestFinished(() => clearInterval(timer))
  const path = (name: string | number): string => join(home, `${name}`)
  async function open(
    id: number,
    founders: readonly number[],
    snapshotAfterBytes?: number,
  ): Promise<KeyValue> {
    const kv = await openKeyValue({
      protocol,
      id,
      directory: initStore(path(id)),
      cluster: `founded-by-${founders[0]}`,
      members: Object.fromEntries(founders.map((founder) => [founder, `member-${founder}:1`])),
      address: `member-${id}:1`,
      transport: network.transport(),
      onEvent() {},
      snapshotAfterBytes,
      // A leader that is cut off must stay in office while the test writes to it.
      electionTimeoutMs: founders.length > 1 ? 3000 : undefined,
      timeoutMs,
    })
    onTestFinished(() => kv.close())
    return kv
  }
  /** Starts three members, and returns them with the leader first. */
  async function found(): Promise<[KeyValue, KeyValue, KeyValue]> {
    const ids = [1, 2, 3] as const
    const all = await Promise.all([open(1, ids), open(2, ids), open(3, ids)])
    const leads = ({ member }: KeyValue): number => Number(member.status.role === 'leader')
    await Promise.all(all.map((kv) => kv.get('key')))
    await vi.waitUntil(() => all.some(leads), timeoutMs)
    return all.sort((a, b) => leads(b) - leads(a))
  }
  async function restore(source: string) {
    const output = await holdfast('restore', source, path(11), '--new-cluster')
    return { output, kv: await open(11, [11]) }
  }
  const directoryOf = ({ member }: KeyValue): string => path(member.status.id)
  return { network, path, directoryOf, open, found, restore }
}

/** Writes each key as an entry of its own, and returns the keys. */
async function write(kv: KeyValue, prefix: string, count: number): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, at) => `${prefix}-${at}-key`)
  for (const key of keys) await kv.put(key, 'x'.repeat(200))
  return keys
}

/** Cuts the leader off, and has it store an entry for each key, which no quorum will ever have. */
async function writeUndecided(
  site: ReturnType<typeof createSite>,
  leader: KeyValue,
  keys: readonly string[],
) {
  const { id } = leader.member.status
  // If its connections broke instead, a Paxos leader would notice at once.
  const silence = { kind: 'delay', delaySteps: 2 ** 40 } as const
  site.network.inject({ ...silence, from: id }, { ...silence, to: id })
  const countStored = (): number => {
    using log = openLogView(site.directoryOf(leader))
    return [...log.entries(log.firstIndex)].filter(({ value }) => Buffer.from(value).includes('undecided'))
      .length
  }
  for (const [at, key] of keys.entries()) {
    leader.put(key, 'undecided', { idempotencyKey: key }).catch(() => undefined)
    // Concurrent commands would share an entry.
    await vi.waitUntil(() => countStored() > at, { timeout: timeoutMs, interval: 1 })
  }
  await leader.close()
}

async function readSource(path: string): Promise<Source> {
  const { stores } = JSON.parse(await holdfast('verify', path, '--json'))
  const { position } = stores.find(({ directory }: { directory: string }) => directory === path)
  // `inspect` has the same fields.
  const { stores: inspected } = JSON.parse(await holdfast('inspect', path, '--json'))
  expect(inspected[0].summary).toMatchObject(position)
  return { path, ...position }
}

/** The rule in "Choose the newest source". */
function choose(protocol: Protocol, survivors: readonly Source[], backup: Source): Source {
  const highest = (sources: readonly Source[], compare: (a: Source, b: Source) => number): Source =>
    sources.reduce((best, source) => (compare(source, best) > 0 ? source : best))
  const by = (field: (source: Source) => number | undefined) => (a: Source, b: Source) =>
    Number(field(a)) - Number(field(b))
  if (protocol === 'raft') {
    const [byTerm, byIndex] = [
      by(({ lastEntry }) => lastEntry?.term),
      by(({ lastEntry }) => lastEntry?.index),
    ]
    return highest([...survivors, backup], (a, b) => byTerm(a, b) || byIndex(a, b))
  }
  const [byNext, byDecided] = [by(({ nextIndex }) => nextIndex), by(({ decidedIndex }) => decidedIndex)]
  const longest = highest(
    survivors,
    (a, b) => compareBallots(a.acceptedRound ?? zeroBallot, b.acceptedRound ?? zeroBallot) || byNext(a, b),
  )
  const mostDecided = highest(survivors, byDecided)
  const survivor = Number(mostDecided.decidedIndex) > Number(longest.nextIndex) ? mostDecided : longest
  return byDecided(backup, mostDecided) > 0 ? backup : survivor
}

const positionIn = (output: string): string | undefined => /position: .*\d$/m.exec(output)?.[0]

forProtocol('paxos', (protocol, test) => {
  test.each(['was down', 'was a leader that was cut off', 'is current'] as const)(
    'the positions lead to every acknowledged write that remains, if the survivor %s',
    async (fate) => {
      const site = createSite(protocol)
      const [leader, second, third] = await site.found()
      const acknowledged = await write(leader, 'early', 3)
      const isCutOff = fate === 'was a leader that was cut off'
      const survivor = isCutOff ? leader : third
      // Its log becomes longer than that of the backup.
      if (isCutOff) await writeUndecided(site, leader, [...'abcdefghij'])
      else if (fate === 'was down') await third.close()
      await vi.waitUntil(
        () => !isCutOff || [second, third].some(({ member }) => member.status.role === 'leader'),
        timeoutMs,
      )
      acknowledged.push(...(await write(second, 'middle', 3)))
      const backup = site.path('backup')
      const backedUp = await holdfast('backup', site.directoryOf(second), backup, '--timeout', '100')
      const late = await write(second, 'late', 3)
      if (fate === 'is current') {
        await survivor.get('key')
        acknowledged.push(...late)
      }
      await Promise.all([leader, second, third].map((kv) => kv.close()))

      const sources = await Promise.all([readSource(site.directoryOf(survivor)), readSource(backup)])
      const { path } = choose(protocol, [sources[0]], sources[1])
      if (isCutOff) {
        const [stored, saved] = sources.map((at) => at.lastEntry?.index ?? at.nextIndex ?? at.decidedIndex)
        expect(stored).toBeGreaterThan(Number(saved))
      }
      const { output, kv } = await site.restore(path)
      expect((await kv.scan()).entries.map(({ key }) => `${key}`)).toEqual(acknowledged.sort())
      expect(output).toContain(positionIn(await holdfast('verify', path)))
      expect(backedUp).toContain(positionIn(await holdfast('verify', backup)))
    },
  )

  test('a restored survivor hands out no result from before the jump, then or later', async () => {
    const site = createSite(protocol)
    const [leader, second, third] = await site.found()
    await write(leader, 'early', 1)
    await Promise.all([second, third].map((kv) => kv.get('key')))
    await writeUndecided(site, leader, ['lock'])
    await vi.waitUntil(() => [second, third].some(({ member }) => member.status.role === 'leader'), timeoutMs)
    const { revision: lostToken } = await second.put('lock', 'another client')
    await Promise.all([second.close(), third.close()])

    const { output, kv } = await site.restore(site.directoryOf(leader))
    expect(output).toContain('new idempotency key')
    // The entry keeps its revision, because nothing distinguishes it from one that was acknowledged.
    expect(await kv.get('lock')).toMatchObject({ modRevision: lostToken })
    const expectLostResult = (member: KeyValue) =>
      expect(member.put('lock', 'undecided', { idempotencyKey: 'lock' })).rejects.toThrow(ResultLostError)
    await expectLostResult(kv)
    const { revision } = await kv.put('lock', 'anew', { idempotencyKey: 'another' })
    expect(revision).toBeGreaterThan(lostToken + 1e9)

    await kv.close()
    const restarted = await site.open(11, [11])
    await expectLostResult(restarted)
    await restarted.member.snapshot()
    const [joined] = await Promise.all([site.open(12, [11]), restarted.member.members.add(12, 'member-12:1')])
    for (const member of [restarted, joined]) await expectLostResult(member)

    await holdfast('backup', site.path(11), site.path('backup'), '--timeout', '100')
    await Promise.all([restarted.close(), joined.close()])
    await holdfast('restore', site.path('backup'), site.path(21), '--new-cluster')
    const fromBackup = await site.open(21, [21])
    await expectLostResult(fromBackup)
    await expect(fromBackup.put('lock', 'anew', { idempotencyKey: 'another' })).rejects.toThrow(
      ResultLostError,
    )
  })

  test.each([
    ['runbook.md', 'Replace a member'],
    ['alerts.md', 'HoldfastPeerRejected'],
  ])('the dump commands in %s, "%s", print every acknowledged key', async (page, heading) => {
    const site = createSite(protocol)
    const kv = await site.open(1, [1], 2048)
    const keys = await write(kv, 'account', 100)
    await kv.close()
    const passage = read(`cluster/docs/${page}`).split(`\n## ${heading}\n`)[1]?.split('\n## ')[0] ?? ''
    let output = ''
    for (const [, part = ''] of passage.matchAll(/`holdfast-cluster dump DIR(\S*) --json`/g))
      output += await holdfast('dump', join(site.path(1), part), '--json')
    expect(keys.filter((key) => !output.includes(key))).toEqual([])

    const { stdout, stderr } = await run(['dump', site.path(1), '--json'])
    expect(stdout).not.toContain(keys[0])
    expect(stderr).toContain(`leaves out the keys in ${join(site.path(1), 'state')}`)
  })
})
