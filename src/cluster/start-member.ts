/** Recovers a member from its store, then starts its engine and transport. */

import { notify, UnavailableError } from '../base/index.ts'
import { startEtcdRaft } from '../engines/index.ts'
import { asEtcdRaftStorage } from '../raft/index.ts'
import { claimStore } from './identity.ts'
import { type ClusterMembership, membershipCodec } from './membership.ts'
import { electionTicks, type MemberDeps, RunningMember } from './running-member.ts'
import { Sessions } from './sessions.ts'
import { loadSnapshot, writeSnapshot } from './snapshots.ts'

export interface MemberSettings<C, R> extends MemberDeps<C, R> {
  /** Initial membership. A member that is not listed waits until the cluster adds it. */
  readonly members: ReadonlyMap<number, string>
  /** Listen address, used if the membership does not include this member. */
  readonly address: string | undefined
  /** Engine factory. Default: {@link startEtcdRaft}. */
  readonly startEngine?: typeof startEtcdRaft | undefined
}

/** Log position of the bootstrap snapshot. */
const bootstrapPosition = { index: 1, term: 1 }

export async function startMember<C, R>(settings: MemberSettings<C, R>): Promise<RunningMember<C, R>> {
  const { id, cluster, storage, machine, transport, members, random, observer } = settings
  const { startEngine = startEtcdRaft } = settings
  const { bootstrapMembership, storageId } = claimStore(settings)
  const isNew = storage.hardState.load() === undefined && storage.log.lastIndex === 0
  if (isNew && members.has(id)) await bootstrap(settings)

  const recovered = await storage.recover()
  const { snapshot, applied } = recovered
  const stored = recovered.membership && membershipCodec.decode(recovered.membership)
  const latest =
    bootstrapMembership !== undefined && bootstrapMembership.index > (stored?.index ?? 0)
      ? bootstrapMembership
      : stored
  const initialState = {
    applied: applied.index,
    membership: latest ?? { index: 0, members, removed: [] },
    sessions: snapshot === undefined ? new Sessions() : await loadSnapshot(storage, snapshot, machine),
  }
  let member: RunningMember<C, R> | undefined
  const adapter = asEtcdRaftStorage(
    storage,
    { membership: latest && membershipCodec.encode(latest) },
    {
      confState: (bytes) => (bytes === undefined ? [] : [...membershipCodec.decode(bytes).members.keys()]),
      membershipIndex: () => member?.membershipIndex ?? 0,
    },
  )
  const engineStorage = {
    ...adapter,
    snapshot: () => {
      try {
        return adapter.snapshot()
      } catch (error) {
        if (error instanceof UnavailableError) member?.scheduleSnapshot()
        throw error
      }
    },
  }
  const fillRandom = (bytes: Uint8Array): void => {
    for (const offset of bytes.keys()) bytes[offset] = random() % 256
  }
  const engine = await startEngine({
    id,
    storage: engineStorage,
    applied: applied.index,
    electionTicks,
    fillRandom,
  })
  member = new RunningMember(settings, engine, initialState)
  const address = initialState.membership.members.get(id) ?? settings.address
  await transport.start({ cluster, id, address, storageId }, member)
  transport.setMembers(initialState.membership.members, initialState.membership.index)
  const running = member
  notify(() => observer?.onMemberOpen?.({ log: storage.name, stats: () => running.stats }))
  // A sole member has no reason to wait for the election timeout.
  if (initialState.membership.members.size === 1) member.campaign()
  return member
}

/**
 * Starts the log after a snapshot of the initial state. This forces every member that joins later to receive
 * a snapshot, which is how it learns the initial membership.
 */
async function bootstrap<C, R>({ storage, machine, members }: MemberSettings<C, R>): Promise<void> {
  const membership: ClusterMembership = { index: bootstrapPosition.index, members, removed: [] }
  const writer = storage.snapshots.create({
    ...bootstrapPosition,
    membership: membershipCodec.encode(membership),
  })
  await writeSnapshot(writer, new Sessions().toRecord(), machine.save())
  storage.saveSync({
    hardState: { currentTerm: bootstrapPosition.term, votedFor: undefined },
    snapshot: bootstrapPosition,
  })
}
