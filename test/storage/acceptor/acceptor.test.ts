import {
  InvalidArgumentError,
  OverloadedError,
  openSharedLog,
  SharedJournal,
  WriteFailedError,
} from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { Acceptor, type Ballot, type PaxosMessage } from 'holdfast/paxos'
import { Applier } from 'holdfast/state-machine'
import { describe, expect, test } from 'vitest'
import { expectOwnMemory } from '../../support/owned-memory.ts'
import {
  commit,
  elect,
  encode,
  listMachine,
  type Member,
  openMember,
  read,
  replicate,
  snapshotOf,
} from './fixtures.ts'
import { durableStateOf, stateOf } from './stored-state.ts'

const only = (reply: PaxosMessage) => new Map([[1, reply]])
const empty = (count: number) => Array.from({ length: count }, () => new Uint8Array())

async function appliedBy({ applier, commands }: Member): Promise<string[]> {
  await applier.apply()
  return commands
}

describe('maxUndecidedBytes', () => {
  test('append refuses entries beyond it until earlier ones are decided', async () => {
    const leader = await openMember({ maxUndecidedBytes: 3 * 256 })
    const { acceptor } = leader
    const ballot = await elect(leader)
    const first = await acceptor.append(ballot, empty(1))
    await expect(acceptor.append(ballot, empty(3))).rejects.toThrow(OverloadedError)
    await acceptor.append(ballot, empty(2))
    await expect(acceptor.append(ballot, empty(1))).rejects.toThrow(/maxUndecidedBytes \(768\)/)
    expect(await acceptor.append(ballot, [])).toMatchObject({ length: 3 })
    acceptor.decide(ballot, only(first), 1)
    await expect(acceptor.append(ballot, encode(leader, 'a'))).rejects.toThrow(OverloadedError)
    expect(await acceptor.append(ballot, empty(1))).toMatchObject({ length: 4 })
  })

  test('entries that can never fit are invalid, so that nobody retries them', async () => {
    const leader = await openMember({ maxUndecidedBytes: 511 })
    const ballot = await elect(leader)
    await expect(leader.acceptor.append(ballot, empty(2))).rejects.toThrow(InvalidArgumentError)
    await expect(leader.acceptor.append(ballot, empty(2))).rejects.toThrow(/raise that limit$/)
    const beyondEveryLimit = new Array(2 ** 20 + 1).fill(new Uint8Array())
    await expect(leader.acceptor.append(ballot, beyondEveryLimit)).rejects.toThrow(/less at a time$/)
    expect(leader.acceptor.length).toBe(0)
  })

  test('a new leader adopts a log beyond its own limit, and appends once that log is decided', async () => {
    const [old, next] = [await openMember(), await openMember({ maxUndecidedBytes: 256 })]
    await old.acceptor.append(await elect(old), empty(5))
    const ballot = await elect(next, old)
    await expect(next.acceptor.append(ballot, empty(1))).rejects.toThrow(OverloadedError)
    await commit(next, [], old)
    expect(await next.acceptor.append(ballot, empty(1))).toMatchObject({ length: 6 })
  })
})

describe('after a rejected append that nobody has awaited', () => {
  const rejections: Record<
    string,
    [reject: (leader: Member) => Uint8Array[], type: new (...args: never[]) => Error]
  > = {
    'a full disk': [
      (leader) => {
        leader.failpoints.arm('log.commit.before', '1*return(ENOSPC)')
        return encode(leader, 'a')
      },
      WriteFailedError,
    ],
    'an overload': [(leader) => encode(leader, 'a'.repeat(1500)), OverloadedError],
    'an invalid entry': [() => [Buffer.from('a')], InvalidArgumentError],
  }

  test.for(Object.entries(rejections))('no entry overtakes it: %s', async ([, [reject, type]]) => {
    const leader = await openMember({ maxUndecidedBytes: 2000 })
    const { acceptor } = leader
    const ballot = await elect(leader)
    await acceptor.append(ballot, empty(1))
    const rejected = acceptor.append(ballot, reject(leader))
    const outcomes = await Promise.allSettled([rejected, acceptor.append(ballot, encode(leader, 'b'))])
    // Load alone must not look like a failed write, on which an engine may stop.
    const next = type === OverloadedError ? expect.any(type) : { inDoubt: false }
    expect(outcomes).toMatchObject([{ reason: expect.any(type) }, { reason: next }])
    expect(acceptor.length).toBe(1)
    await commit(leader, ['c'])
    expect(await appliedBy(leader)).toEqual(['c'])
  })

  test('the node still promises and follows', async () => {
    const [old, next] = [await openMember(), await openMember()]
    const ballot = await elect(old)
    await elect(next)
    await elect(next)
    await commit(next, ['b'])
    const rejected = old.acceptor.append(ballot, [Buffer.from('a')])
    const replies = [old.acceptor.prepare(next.acceptor.promise), old.acceptor.accept(read(next, 0))]
    await expect(rejected).rejects.toThrow(InvalidArgumentError)
    expect(await Promise.all(replies)).toMatchObject([{ kind: 'promised' }, { kind: 'accepted', length: 1 }])
  })
})

describe('flushes', () => {
  /** Returns the number of flushes of each member that `work` causes. */
  async function countFlushes(members: Member[], work: () => Promise<unknown>): Promise<number[]> {
    const count = async () => {
      for (const { disk } of members) await disk.idle()
      return members.map(({ disk }) => disk.flushes)
    }
    const before = await count()
    await work()
    return (await count()).map((flushes, at) => flushes - (before[at] ?? 0))
  }

  async function openPair(): Promise<[Member, Member, Ballot]> {
    const [leader, follower] = [await openMember(), await openMember()]
    const ballot = await elect(leader, follower)
    await commit(leader, ['first'], follower)
    return [leader, follower, ballot]
  }

  test('a command costs one on each node, and its decision, heartbeats and application none', async () => {
    const [leader, follower] = await openPair()
    const flushes = await countFlushes([leader, follower], async () => {
      for (let count = 0; count < 10; count++) {
        await commit(leader, ['a'], follower)
        for (const member of [follower, follower, leader]) await replicate(leader, member)
        for (const member of [leader, follower]) expect(await appliedBy(member)).toHaveLength(count + 2)
      }
    })
    expect(flushes).toEqual([10, 10])
  })

  test('a repeated prepare, a repeated message and a refusal cost none', async () => {
    const [leader, follower, ballot] = await openPair()
    const flushes = await countFlushes([follower], async () => {
      await follower.acceptor.accept(read(leader, 0))
      await follower.acceptor.prepare(ballot)
      await follower.acceptor.prepare({ ...ballot, n: 0 })
      await follower.acceptor.append(ballot, empty(1))
    })
    expect(flushes).toEqual([0])
  })

  test('a heartbeat and an application wait for a running write, and add none', async () => {
    const [leader, follower, ballot] = await openPair()
    await leader.acceptor.append(ballot, encode(leader, 'a'))
    const message = read(leader, 1)
    await commit(leader, [])
    const flushes = await countFlushes([follower], async () => {
      const written = follower.acceptor.accept(message)
      const waiting = [follower.acceptor.accept(read(leader, 2)), follower.applier.apply()]
      await Promise.race(waiting)
      expect(durableStateOf(follower.disk, false).length).toBe(2)
      await Promise.all([written, ...waiting])
    })
    expect([flushes, follower.commands]).toEqual([[1], ['first', 'a']])
  })

  test('overlapping appends share theirs', async () => {
    const [leader, , ballot] = await openPair()
    const append = () => leader.acceptor.append(ballot, empty(1))
    const [flushes] = await countFlushes([leader], () => Promise.all(Array.from({ length: 50 }, append)))
    expect(flushes).toBeLessThanOrEqual(2)
  })
})

describe('shared memory', () => {
  /** Overwrites every number and byte in `value`. */
  function scribble(value: unknown): void {
    if (value instanceof Uint8Array) value.fill(7)
    else if (typeof value === 'object' && value !== null)
      for (const [key, inner] of Object.entries(value))
        if (typeof inner === 'number') Reflect.set(value, key, 777)
        else scribble(inner)
  }

  /**
   * Passes a copy of `input` to `call`, and overwrites that copy at once, and the result when it is copied.
   */
  async function callAndScribble<I, R>(input: I, call: (input: I) => R | Promise<R>): Promise<R> {
    const own = structuredClone(input)
    const pending = call(own)
    scribble(own)
    const result = await pending
    const copy = structuredClone(result)
    scribble(result)
    return copy
  }

  test('a caller may overwrite every argument after the call, and every result', async () => {
    const [old, next] = [await openMember(), await openMember()]
    const first = await elect(old)
    const appended = await callAndScribble([first, encode(old, 'a', 'b', 'c')] as const, (args) =>
      old.acceptor.append(...args),
    )
    expect(appended).toEqual({ kind: 'accepted', ballot: first, length: 3 })
    await callAndScribble(first, (ballot) => next.acceptor.prepare(ballot))
    const { ballot } = await callAndScribble(2, (id) => next.acceptor.campaign(id))
    const promised = await callAndScribble(ballot, (own) => old.acceptor.prepare(own))
    expect(promised).toEqual({ kind: 'promised', ballot, round: first, length: 3 })
    const refused = await callAndScribble(first, (own) => old.acceptor.prepare(own))
    expect(refused).toEqual({ kind: 'refused', ballot: first, promise: ballot })
    await callAndScribble([ballot, promised] as const, ([own, reply]) =>
      next.acceptor.adopt(own, only(reply), 1),
    )
    const replies = []
    for (const from of [0, 1, 2]) {
      const message = await callAndScribble(ballot, (own) => old.acceptor.read(own, from, { maxEntries: 1 }))
      replies.push(await callAndScribble(message, (own) => next.acceptor.accept(own as never)))
      scribble(next.acceptor.promise)
    }
    expect(replies).toMatchObject([
      { ballot, from: 1 },
      { ballot, from: 2 },
      { ballot, length: 3 },
    ])
    await commit(next, [], old)
    await replicate(next, old)
    expect([await appliedBy(old), await appliedBy(next)]).toEqual(Array(2).fill(['a', 'b', 'c']))
    await next.applier.compact()
    scribble(next.acceptor.newestSnapshot())
    expect(next.acceptor.newestSnapshot()).toMatchObject({ ballot, upTo: 3 })
  })

  test('the replies of a new store can be changed like any other', async () => {
    const member = await openMember()
    const { ballot } = await member.acceptor.campaign(1)
    const reply = await member.acceptor.prepare(ballot)
    const before = structuredClone(reply)
    scribble(reply)
    expect(await member.acceptor.prepare(ballot)).toEqual(before)
  })

  test('a transport may take the buffers of a message, even before its entries are durable', async () => {
    const leader = await openMember()
    const ballot = await elect(leader)
    const reply = leader.acceptor.append(ballot, encode(leader, 'a', 'b'))
    expectOwnMemory(read(leader, 0).entries)
    leader.acceptor.decide(ballot, only(await reply), 1)
    expect(await appliedBy(leader)).toEqual(['a', 'b'])
  })

  test('a caller may overwrite the info of a snapshot during its installation', async () => {
    const [leader, follower] = [await openMember(), await openMember()]
    const ballot = await elect(leader)
    await commit(leader, ['a'])
    await leader.applier.apply()
    await leader.applier.compact()
    const { info, data } = await snapshotOf(leader)
    await callAndScribble(info, (own) => follower.acceptor.installSnapshot(own, data))
    expect([follower.acceptor.promise, await appliedBy(follower)]).toEqual([ballot, ['a']])
  })
})

describe('an observer that calls the acceptor', () => {
  /** Returns an observer that runs `hooks.next` once, at the next write or failure. */
  function createHooks() {
    const hooks: { next?: (() => unknown) | undefined; result?: unknown } = {}
    const run = () => {
      const { next } = hooks
      hooks.next = undefined
      if (next) hooks.result = next()
    }
    return { hooks, observer: { onOperation: run, onFailure: run } }
  }

  async function openObserved(options = {}) {
    const { hooks, observer } = createHooks()
    return { hooks, member: await openMember({ ...options, observer }) }
  }

  test('appends after a write of entries, and changes no reply', async () => {
    const { hooks, member } = await openObserved()
    const ballot = await elect(member)
    hooks.next = () => member.acceptor.append(ballot, encode(member, 'b'))
    expect(await member.acceptor.append(ballot, encode(member, 'a'))).toMatchObject({ length: 1 })
    expect(await hooks.result).toMatchObject({ length: 2 })
    expect(durableStateOf(member.disk, false).length).toBe(2)
    await commit(member, [])
    expect(await appliedBy(member)).toEqual(['a', 'b'])
  })

  test('appends during a decision, within the limit', async () => {
    const { hooks, member } = await openObserved({ maxUndecidedBytes: 512 })
    const { acceptor } = member
    const ballot = await elect(member)
    const reply = await acceptor.append(ballot, empty(2))
    hooks.next = () => acceptor.append(ballot, empty(2))
    acceptor.decide(ballot, only(reply), 1)
    expect(await hooks.result).toMatchObject({ length: 4 })
    expect(durableStateOf(member.disk, false)).toMatchObject({ length: 4, decided: 2 })
    await expect(acceptor.append(ballot, empty(1))).rejects.toThrow(OverloadedError)
  })

  test('promises during a heartbeat, whose reply stays true', async () => {
    const [leader, { hooks, member }] = [await openMember(), await openObserved()]
    const ballot = await elect(leader, member)
    await commit(leader, ['a'], member)
    const higher = { ...ballot, n: 9 }
    hooks.next = () => member.acceptor.prepare(higher)
    expect(await member.acceptor.accept(read(leader, 1))).toEqual({ kind: 'accepted', ballot, length: 1 })
    expect(await hooks.result).toEqual({ kind: 'promised', ballot: higher, round: ballot, length: 1 })
    expect(durableStateOf(member.disk, false).promise).toEqual(higher)
  })

  test('promises a higher ballot during a campaign, which then leads nothing', async () => {
    const { hooks, member } = await openObserved()
    const { acceptor } = member
    hooks.next = () => acceptor.prepare({ ...acceptor.promise, n: 9 })
    const { ballot } = await acceptor.campaign(1)
    await hooks.result
    const promised = { kind: 'promised', ballot, round: stateOf(acceptor.logStore).round, length: 0 } as const
    expect(acceptor.adopt(ballot, only(promised), 1)).toBeUndefined()
  })

  test('adopts a better log during a pull, and keeps nothing of the worse one', async () => {
    const [old, next, { hooks, observer }] = [await openMember(), await openMember(), createHooks()]
    using journal = SharedJournal.open('/j', { fileSystem: new SimulatedDisk(), create: true, observer })
    const acceptor = Acceptor.openShared(journal, 'group', { create: true })
    await Applier.open(acceptor, listMachine())
    const first = await elect(old)
    await commit(old, ['a', 'a'], next)
    await old.acceptor.append(first, encode(old, 'old', 'old'))
    await next.acceptor.append(await elect(next), encode(next, 'b', 'c'))
    await acceptor.prepare(next.acceptor.promise)
    const { ballot } = await acceptor.campaign(1)
    const replies = new Map([['old', await old.acceptor.prepare(ballot)]])
    acceptor.adopt(ballot, replies, 1)
    replies.set('next', await next.acceptor.prepare(ballot))
    // Another log's blocking write makes this part durable, which the write of the next part then reports.
    const earlier = acceptor.accept(read(old, 0, { maxEntries: 1 }))
    openSharedLog(journal, 'other', { create: true }).writeSync([{ kind: 'append', entries: empty(1) }])
    hooks.next = () => acceptor.adopt(ballot, replies, 1)
    await Promise.all([earlier, acceptor.accept(read(old, 1, { maxEntries: 2 }))])
    expect(hooks.result).toMatchObject({ source: 'next' })
    expect(await acceptor.accept(read(next, 2))).toMatchObject({ kind: 'accepted' })
    expect(acceptor.read(ballot, 0)).toMatchObject({ entries: read(next, 0).entries })
  })

  test('repeats a message whose write has failed', async () => {
    const [leader, { hooks, member }] = [await openMember(), await openObserved()]
    const ballot = await elect(leader)
    await commit(leader, ['a', 'b'])
    member.failpoints.arm('log.commit.before', '1*return(ENOSPC)')
    hooks.next = () => member.acceptor.accept(read(leader, 0))
    await expect(member.acceptor.accept(read(leader, 0))).rejects.toMatchObject({ inDoubt: false })
    expect(await hooks.result).toEqual({ kind: 'accepted', ballot, length: 2 })
    expect(await appliedBy(member)).toEqual(['a', 'b'])
  })

  test('appends when it hears of a failed write, and gets the index that the reply claims', async () => {
    const { hooks, member } = await openObserved()
    const ballot = await elect(member)
    member.failpoints.arm('log.commit.before', '1*return(ENOSPC)')
    hooks.next = () => member.acceptor.append(ballot, encode(member, 'b'))
    await expect(member.acceptor.append(ballot, encode(member, 'a'))).rejects.toMatchObject({
      inDoubt: false,
    })
    expect(await hooks.result).toMatchObject({ length: 1 })
    await commit(member, [])
    expect(await appliedBy(member)).toEqual(['b'])
  })

  test('closes it during a write, whose reply is still durable', async () => {
    const { hooks, member } = await openObserved()
    const ballot = await elect(member)
    hooks.next = () => member.acceptor.close()
    expect(await member.acceptor.append(ballot, encode(member, 'a'))).toMatchObject({ length: 1 })
    expect(durableStateOf(member.disk, false).length).toBe(1)
  })
})
