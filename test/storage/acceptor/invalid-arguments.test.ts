/** Each refusal is an `InvalidArgumentError`, and leaves the acceptor and its disk as they were. */
import { InvalidArgumentError } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { Acceptor, type Ballot, type EntriesMessage, type PaxosMessage, zeroBallot } from 'holdfast/paxos'
import { Applier } from 'holdfast/state-machine'
import { describe, expect, test } from 'vitest'
import { commit, elect, encode, listMachine, type Member, openMember, read, snapshotOf } from './fixtures.ts'
import { stateOf, storeDirectory } from './stored-state.ts'

async function expectRefusal({ acceptor, disk }: Pick<Member, 'acceptor' | 'disk'>, call: () => unknown) {
  await disk.idle()
  const observe = () => [
    stateOf(acceptor.logStore),
    acceptor.isLeader,
    acceptor.snapshots.list(),
    disk.flushes,
  ]
  const before = observe()
  const error: unknown = await (async () => await call())().then(
    () => undefined,
    (thrown: unknown) => thrown,
  )
  expect(error).toBeInstanceOf(InvalidArgumentError)
  await disk.idle()
  expect(observe()).toEqual(before)
  return error as InvalidArgumentError
}

const badCounts: unknown[] = [
  undefined,
  null,
  -1,
  0.5,
  Number.NaN,
  Number.POSITIVE_INFINITY,
  2 ** 53,
  '1',
  1n,
]
const badLimits = [0, ...badCounts.filter((value) => value !== undefined)]
const badBallots = (ballot: Ballot): unknown[] => [
  undefined,
  null,
  1,
  {},
  { ...ballot, term: 1 },
  ...Object.keys(ballot).flatMap((field) => badCounts.map((value) => ({ ...ballot, [field]: value }))),
]

describe('a malformed message', () => {
  const variants = (message: EntriesMessage): unknown[] => [
    undefined,
    null,
    'entries',
    JSON.parse(JSON.stringify(message)),
    Promise.resolve(message),
    { kind: 'trimmed' },
    { ...message, kind: undefined },
    { ...message, kind: 'prepare' },
    ...['ballot', 'round'].flatMap((field) =>
      badBallots(message.ballot).map((value) => ({ ...message, [field]: value })),
    ),
    ...['from', 'end', 'decided'].flatMap((field) =>
      badCounts.map((value) => ({ ...message, [field]: value })),
    ),
    { ...message, round: { ...message.ballot, n: message.ballot.n + 1 } },
    { ...message, end: message.from },
    { ...message, decided: message.end + 1 },
    // biome-ignore lint/suspicious/noSparseArray: a hole is one of the cases
    ...[undefined, 'text', new Set(), [undefined], [,], ['text'], [[1]], [new Uint16Array(1)]].map(
      (entries) => ({
        ...message,
        entries,
      }),
    ),
    // No applier has encoded the second entry.
    { ...message, entries: [...message.entries, Buffer.from('command')] },
  ]

  test('changes nothing in the accepted round', async () => {
    const [leader, follower] = [await openMember(), await openMember()]
    const ballot = await elect(leader, follower)
    await commit(leader, ['a'], follower)
    await leader.acceptor.append(ballot, encode(leader, 'b', 'c'))
    const message = read(leader, 1, { maxEntries: 1 })
    for (const variant of variants(message))
      await expectRefusal(follower, () => follower.acceptor.accept(variant as never))
    expect(await follower.acceptor.accept(message)).toEqual({ kind: 'accepted', ballot, length: 2 })
  })

  test('changes neither the promise nor the buffer of a new round', async () => {
    const [leader, follower] = [await openMember(), await openMember()]
    const ballot = await elect(leader)
    await leader.acceptor.append(ballot, encode(leader, 'a', 'b', 'c'))
    const messages = [0, 1, 2].map((from) => read(leader, from, { maxEntries: 1 }))
    const replies = []
    for (const message of messages) {
      for (const variant of variants(read(leader, 1, { maxEntries: 1 })))
        await expectRefusal(follower, () => follower.acceptor.accept(variant as never))
      replies.push(await follower.acceptor.accept(message))
    }
    expect(replies).toMatchObject([{ from: 1 }, { from: 2 }, { kind: 'accepted', length: 3 }])
  })

  test('is not one to which a transport has added a field', async () => {
    const [leader, follower] = [await openMember(), await openMember()]
    const ballot = await elect(leader)
    const message = { ...read(leader, 0), sender: 1 }
    expect(await follower.acceptor.accept(message)).toEqual({ kind: 'accepted', ballot, length: 0 })
  })
})

test('every call refuses a malformed ballot', async () => {
  const leader = await openMember()
  const { acceptor } = leader
  for (const ballot of badBallots(await elect(leader)) as Ballot[]) {
    await expectRefusal(leader, () => acceptor.prepare(ballot))
    await expectRefusal(leader, () => acceptor.adopt(ballot, new Map(), 1))
    await expectRefusal(leader, () => acceptor.read(ballot, 0))
    await expectRefusal(leader, () => acceptor.append(ballot, encode(leader, 'a')))
    await expectRefusal(leader, () => acceptor.decide(ballot, new Map(), 1))
  }
})

test('campaign, read and append refuse malformed IDs, indexes, limits and entries', async () => {
  const leader = await openMember()
  const { acceptor } = leader
  const ballot = await elect(leader)
  for (const value of badCounts as number[]) {
    await expectRefusal(leader, () => acceptor.campaign(value))
    await expectRefusal(leader, () => acceptor.read(ballot, value))
  }
  const limits = badLimits.flatMap((value) => [{ maxEntries: value }, { maxBytes: value }])
  for (const limit of [null, 3, { limit: 3 }, { maxBytes: 2 ** 28 + 1 }, ...limits])
    await expectRefusal(leader, () => acceptor.read(ballot, 0, limit as never))
  const encoded = leader.applier.encode('a')
  for (const entries of [
    undefined,
    encoded.data,
    [encoded],
    ['a'],
    [encoded.data, null],
    [encoded.data, Buffer.from('a')],
  ])
    await expectRefusal(leader, () => acceptor.append(ballot, entries as never))
  expect(await acceptor.append(ballot, [encoded.data])).toEqual({ kind: 'accepted', ballot, length: 1 })
})

test.each([...badLimits, 2 ** 28 + 1])('a maxUndecidedBytes of %o creates no store', (value) => {
  const fileSystem = new SimulatedDisk()
  const options = { fileSystem, create: true, maxUndecidedBytes: value as number }
  expect(() => Acceptor.open(storeDirectory, options)).toThrow(InvalidArgumentError)
  expect(fileSystem.statSync(storeDirectory)).toBeUndefined()
})

describe('a malformed quorum or map of replies', () => {
  const badMaps = (reply: PaxosMessage): unknown[] => [
    undefined,
    [reply],
    { 1: reply },
    new Set([reply]),
    new Map([[{}, reply]]),
    new Map([[undefined, reply]]),
    new Map<unknown, unknown>([
      [1, reply],
      ['1', reply],
    ]),
    ...[
      undefined,
      1,
      {},
      Promise.resolve(reply),
      { ...reply, kind: 'ack' },
      ...badCounts.map((length) => ({ ...reply, length })),
      ...badBallots(reply.ballot).map((ballot) => ({ ...reply, ballot })),
      ...(reply.kind === 'promised' ? badBallots(reply.round).map((round) => ({ ...reply, round })) : []),
    ].map((other) => new Map([reply, other].entries())),
  ]

  test('adopts nothing', async () => {
    const candidate = await openMember()
    const { acceptor } = candidate
    const { ballot } = await acceptor.campaign(1)
    const reply = await acceptor.prepare(ballot)
    for (const replies of badMaps(reply))
      await expectRefusal(candidate, () => acceptor.adopt(ballot, replies as never, 1))
    for (const quorum of [undefined, ...badLimits])
      await expectRefusal(candidate, () => acceptor.adopt(ballot, new Map([[1, reply]]), quorum as number))
    expect(await acceptor.accept(read(candidate, 0))).toMatchObject({ kind: 'refused' })
  })

  test('decides nothing', async () => {
    const leader = await openMember()
    const { acceptor } = leader
    const ballot = await elect(leader)
    const reply = await acceptor.append(ballot, encode(leader, 'a'))
    for (const replies of [...badMaps(reply), new Map([[1, { ...reply, length: 2 }]])])
      await expectRefusal(leader, () => acceptor.decide(ballot, replies as never, 1))
    for (const quorum of [undefined, ...badLimits])
      await expectRefusal(leader, () => acceptor.decide(ballot, new Map([[1, reply]]), quorum as number))
    acceptor.decide(ballot, new Map([['one', reply]]), 1)
    expect(acceptor.decided).toBe(1)
  })
})

test('every write is refused until Applier.open has resolved', async () => {
  const leader = await openMember()
  const ballot = await elect(leader)
  await commit(leader, ['a'])
  const message = read(leader, 0)
  await leader.applier.apply()
  await leader.applier.compact()
  const { info, data } = await snapshotOf(leader)

  const disk = new SimulatedDisk()
  const acceptor = Acceptor.open(storeDirectory, { fileSystem: disk, create: true })
  const expectRefusals = async () => {
    for (const write of [
      () => acceptor.campaign(1),
      () => acceptor.prepare(ballot),
      () => acceptor.adopt(ballot, new Map(), 1),
      () => acceptor.accept(message),
      () => acceptor.append(ballot, []),
      () => acceptor.decide(ballot, new Map(), 1),
      () => acceptor.installSnapshot(info, data),
    ])
      expect((await expectRefusal({ acceptor, disk }, write)).message).toContain('Await Applier.open')
  }
  await expectRefusals()
  const open = async () => {
    await expectRefusals()
    return { index: 0, term: 0, time: 0 }
  }
  await Applier.open(acceptor, { ...listMachine(), disk: { open, flush() {}, close() {} } })
  expect(await acceptor.accept(message)).toEqual({ kind: 'accepted', ballot, length: 1 })
})

test('apply takes no argument', async () => {
  const member = await openMember()
  await expectRefusal(member, () => member.applier.apply({ index: 0, term: 0 } as never))
})

describe('configId', () => {
  const inConfiguration = (configId: number, n = 100): Ballot => ({ ...zeroBallot, configId, n })

  /** Returns a snapshot of one entry, and a member that has joined configuration 2 with it. */
  async function joinedMember() {
    const [old, member] = [await openMember(), await openMember()]
    await elect(old)
    await commit(old, ['a'])
    await old.applier.apply()
    await old.applier.compact()
    const { info, data } = await snapshotOf(old)
    await member.acceptor.installSnapshot({ ...info, ballot: inConfiguration(2, 0) }, data)
    return { old, member, info, data }
  }

  test('an empty store joins a higher one, and campaigns in it', async () => {
    const { member } = await joinedMember()
    expect(await elect(member)).toMatchObject({ configId: 2, n: 1 })
    await commit(member, ['b'])
    await member.applier.apply()
    expect(member.commands).toEqual(['a', 'b'])
  })

  test.each([0, 1, 3])('a member of configuration 2 refuses the ballots of %d', async (configId) => {
    const { acceptor } = (await joinedMember()).member
    const [ballot, before] = [inConfiguration(configId), stateOf(acceptor.logStore)]
    const message = {
      kind: 'entries',
      ballot,
      round: ballot,
      from: 1,
      entries: [],
      end: 1,
      decided: 1,
    } as const
    const replies = [
      await acceptor.prepare(ballot),
      await acceptor.accept(message),
      await acceptor.append(ballot, []),
      acceptor.read(ballot, 1),
    ]
    expect(replies).toEqual(Array(4).fill({ kind: 'refused', ballot, promise: inConfiguration(2, 0) }))
    expect(stateOf(acceptor.logStore)).toEqual(before)
  })

  test('an empty store joins no configuration through a prepare', async () => {
    const { acceptor } = await openMember()
    expect(await acceptor.prepare(inConfiguration(1))).toMatchObject({ kind: 'refused', promise: zeroBallot })
  })

  test('a store with entries installs no snapshot of another one', async () => {
    const { old, member, info, data } = await joinedMember()
    const install = (to: Member, configId: number) =>
      to.acceptor.installSnapshot({ ...info, ballot: inConfiguration(configId) }, data)
    for (const configId of [1, 3]) await expectRefusal(member, () => install(member, configId))
    await expectRefusal(old, () => install(old, 1))
  })

  test('a store that gets entries during the transfer joins no other one', async () => {
    const { info, data } = await joinedMember()
    const member = await openMember()
    const ballot = await elect(member)
    async function* transfer() {
      await member.acceptor.append(ballot, encode(member, 'b'))
      yield data
    }
    const installed = member.acceptor.installSnapshot({ ...info, ballot: inConfiguration(1) }, transfer())
    await expect(installed).rejects.toThrow(InvalidArgumentError)
    expect(stateOf(member.acceptor.logStore)).toMatchObject({
      promise: ballot,
      decided: 0,
      from: 0,
      length: 1,
    })
    // The refused snapshot must not stand in for the entry of this configuration.
    member.acceptor.decide(ballot, new Map([[1, await member.acceptor.append(ballot, [])]]), 1)
    await member.applier.close()
    const { applier, commands } = await openMember({}, member.disk)
    await applier.apply()
    expect(commands).toEqual(['b'])
  })
})
