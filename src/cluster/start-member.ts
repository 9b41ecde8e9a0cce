/** Recovers a member from its store, then starts its engine and transport. */

import { notify, UnavailableError } from '../base/index.ts'
import { startEtcdRaft } from '../engines/index.ts'
import { asEtcdRaftStorage } from '../raft/index.ts'
import { type Machine, Replica, raftLog, resolveReplicaTuning } from '../replica/index.ts'
import { claimStore } from './identity.ts'
import { decodeMemberIds, membershipCodec, reduceMembership } from './membership.ts'
import { electionTicks, type MemberDeps, RunningMember } from './running-member.ts'

export interface MemberSettings<C, R> extends MemberDeps {
  readonly machine: Machine<C, R>
  /** Initial membership. A member that is not listed waits until the cluster adds it. */
  readonly members: ReadonlyMap<number, string>
  /** Listen address, used if the membership does not include this member. */
  readonly address: string | undefined
  /** Engine factory. Default: {@link startEtcdRaft}. */
  readonly startEngine?: typeof startEtcdRaft | undefined
}

export async function startMember<C, R>(settings: MemberSettings<C, R>): Promise<RunningMember<C, R>> {
  const { id, cluster, storage, machine, runtime } = settings
  const { bootstrapMembership: founding } = await claimStore({
    ...settings,
    random: () => runtime.random(),
  })
  if (founding && storage.log.lastIndex === 0)
    storage.saveSync({
      hardState: { currentTerm: 1, votedFor: undefined, ...storage.hardState.load(), commit: 1 },
      entries: [{ index: 1, term: 1, kind: 'noop', data: new Uint8Array() }],
    })
  const replica = await Replica.open({
    ...resolveReplicaTuning(settings),
    log: raftLog(storage),
    snapshots: storage.snapshots,
    machine,
    id,
    clusterId: cluster,
    initialMembership: founding && { index: founding.index, bytes: membershipCodec.encode(founding) },
    reduceMembership,
    memberIds: decodeMemberIds,
    runtime,
  })
  try {
    // Purge the first entry, so that every later member starts from a snapshot and learns the founders there.
    if (founding && storage.log.purgeBoundary.index === 0) replica.purge((await replica.takeSnapshot()).index)
    return await startOnReplica(settings, replica)
  } catch (error) {
    await Promise.allSettled([replica.close()])
    throw error
  }
}

async function startOnReplica<C, R>(
  settings: MemberSettings<C, R>,
  replica: Replica<C, R>,
): Promise<RunningMember<C, R>> {
  const {
    id,
    cluster,
    storage,
    transport,
    members,
    runtime,
    observer,
    startEngine = startEtcdRaft,
  } = settings
  const stored = replica.membership?.bytes
  const membership = stored ? membershipCodec.decode(stored) : { index: 0, members, removed: [] }
  const engine = await startEngine({
    id,
    storage: {
      ...asEtcdRaftStorage(storage, { membership: stored }, { confState: decodeMemberIds }),
      snapshot() {
        const info = member.snapshotToSend()?.info
        const { lastIndex } = storage.log
        if (!info) throw new UnavailableError({ index: lastIndex, lastIndex }, 'A snapshot is being written')
        return { metadata: { ...info, confState: decodeMemberIds(info.membership) }, open: undefined }
      },
    },
    applied: replica.applied.index,
    electionTicks,
    fillRandom(bytes) {
      for (const offset of bytes.keys()) bytes[offset] = runtime.random() % 256
    },
  })
  const member: RunningMember<C, R> = new RunningMember(settings, engine, replica, membership)
  const address = membership.members.get(id) ?? settings.address
  await transport.start({ cluster, id, address }, member)
  transport.setMembers(membership.members, membership.index)
  notify(() => observer?.onMemberOpen?.({ log: storage.name, stats: () => member.stats }))
  // A sole member has no reason to wait for the election timeout.
  if (membership.members.size === 1) member.campaign()
  return member
}
