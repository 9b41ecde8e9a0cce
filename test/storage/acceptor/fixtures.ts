/**
 * Acceptors with an applier whose machine lists its commands, for examples that pass each message by hand.
 */
import assert from 'node:assert/strict'
import { buffer, json } from 'node:stream/consumers'
import { SimulatedDisk } from 'holdfast/disk'
import { FailpointRegistry } from 'holdfast/failpoints'
import {
  Acceptor,
  type Ballot,
  type EntriesMessage,
  type MessageLimit,
  type OpenAcceptorOptions,
  type PaxosMessage,
} from 'holdfast/paxos'
import { Applier, type PaxosApplier, type StateMachine } from 'holdfast/state-machine'
import { storeDirectory } from './stored-state.ts'

export interface Member {
  readonly acceptor: Acceptor
  readonly applier: PaxosApplier<string, undefined>
  readonly disk: SimulatedDisk
  readonly failpoints: FailpointRegistry
  readonly commands: string[]
}

export function listMachine(commands: string[] = []): StateMachine<string, undefined> {
  return {
    applyBatch: (batch) => {
      commands.push(...batch.map(({ command }) => command))
      return batch.map(() => undefined)
    },
    snapshot: () => ({ data: Buffer.from(JSON.stringify(commands)) }),
    restore: async (data) =>
      void commands.splice(0, Number.POSITIVE_INFINITY, ...((await json(data)) as string[])),
  }
}

export async function openMember(
  options: OpenAcceptorOptions = {},
  disk = new SimulatedDisk(),
): Promise<Member> {
  const [failpoints, commands] = [new FailpointRegistry(), []]
  const defaults = { fileSystem: disk, failpoints, create: true, segmentBytes: 32_768 }
  const acceptor = Acceptor.open(storeDirectory, { ...defaults, ...options })
  const { applier } = await Applier.open(acceptor, listMachine(commands))
  return { acceptor, applier, disk, failpoints, commands }
}

export const encode = ({ applier }: Member, ...commands: string[]): Uint8Array[] =>
  commands.map((command) => applier.encode(command).data)

/** Returns the entries of a member from `from` on, under its promise. */
export function read({ acceptor }: Member, from: number, limit?: MessageLimit): EntriesMessage {
  const message = acceptor.read(acceptor.promise, from, limit)
  return message.kind === 'entries' ? message : assert.fail(`Expected entries, got ${message.kind}`)
}

export async function snapshotOf({ acceptor }: Member) {
  const info = acceptor.newestSnapshot() ?? assert.fail('Expected a snapshot')
  return { info, data: await buffer(acceptor.snapshots.open(info.id)) }
}

/** Sends `to` the log of `from` until it has accepted all of it. */
export async function replicate(from: Member, to: Member): Promise<PaxosMessage> {
  for (let next = to.acceptor.decided; ;) {
    if (from.acceptor.read(from.acceptor.promise, next).kind === 'trimmed') {
      const { info, data } = await snapshotOf(from)
      await to.acceptor.installSnapshot(info, data)
      next = info.upTo
    }
    const reply = await to.acceptor.accept(read(from, next))
    if (reply.kind !== 'behind') return reply
    next = reply.from
  }
}

/** Makes `candidate` the leader, with the promises of itself and of `others`. */
export async function elect(candidate: Member, ...others: Member[]): Promise<Ballot> {
  const members = [candidate, ...others]
  // The candidate may not have heard of the last ballots.
  for (const { acceptor } of others) await candidate.acceptor.prepare(acceptor.promise)
  const { ballot } = await candidate.acceptor.campaign(1)
  const promises = await Promise.all(members.map(({ acceptor }) => acceptor.prepare(ballot)))
  const { source } =
    candidate.acceptor.adopt(ballot, new Map(promises.entries()), members.length) ?? assert.fail()
  await replicate(members[source] as Member, candidate)
  assert(candidate.acceptor.isLeader)
  return ballot
}

/**
 * Appends `commands`, and decides them once all of `followers` have them. The followers do not learn that.
 */
export async function commit(leader: Member, commands: string[], ...followers: Member[]): Promise<void> {
  const ballot = leader.acceptor.promise
  const replies: PaxosMessage[] = [await leader.acceptor.append(ballot, encode(leader, ...commands))]
  for (const follower of followers) replies.push(await replicate(leader, follower))
  leader.acceptor.decide(ballot, new Map(replies.entries()), replies.length)
}
