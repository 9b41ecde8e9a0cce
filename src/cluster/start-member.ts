/** From what a member's storage holds to a member that runs. */

import { notify, UnavailableError } from '../base/index.ts'
import { startEtcdRaft } from '../engines/index.ts'
import { asEtcdRaftStorage } from '../raft/index.ts'
import { type Membership, membershipCodec } from './membership.ts'
import { claim } from './owner.ts'
import { electionTicks, type MemberParts, RunningMember } from './running-member.ts'
import { Sessions } from './sessions.ts'
import { loadSnapshot, writeSnapshot } from './snapshots.ts'

export interface MemberSettings<C, R> extends MemberParts<C, R> {
  /** At the first start: who begins the cluster. If this member is not among them, it waits until they add it. */
  readonly members: ReadonlyMap<number, string>
  /** Where this member is reached, if `members` does not say it. */
  readonly address: string | undefined
  /** Default: {@link startEtcdRaft}. */
  readonly startEngine?: typeof startEtcdRaft | undefined
}

/** Where the first snapshot stands in the log. */
const first = { index: 1, term: 1 }

export async function startMember<C, R>(settings: MemberSettings<C, R>): Promise<RunningMember<C, R>> {
  const { id, cluster, storage, machine, transport, members, random, observer } = settings
  const { startEngine = startEtcdRaft } = settings
  const { begun, storageId } = claim(settings)
  const isNew = storage.hardState.load() === undefined && storage.log.lastIndex === 0
  if (isNew && members.has(id)) await begin(settings)

  const recovered = await storage.recover()
  const { snapshot, applied } = recovered
  const told = recovered.membership && membershipCodec.decode(recovered.membership)
  const known = begun !== undefined && begun.index > (told?.index ?? 0) ? begun : told
  const start = {
    applied: applied.index,
    membership: known ?? { index: 0, members, removed: [] },
    sessions: snapshot === undefined ? new Sessions() : await loadSnapshot(storage, snapshot, machine),
  }
  let member: RunningMember<C, R> | undefined
  const seen = asEtcdRaftStorage(
    storage,
    { membership: known && membershipCodec.encode(known) },
    {
      confState: (bytes) => (bytes === undefined ? [] : [...membershipCodec.decode(bytes).members.keys()]),
      membershipIndex: () => member?.membershipIndex ?? 0,
    },
  )
  const engineStorage = {
    ...seen,
    snapshot: () => {
      try {
        return seen.snapshot()
      } catch (error) {
        if (error instanceof UnavailableError) member?.snapshotSoon()
        throw error
      }
    },
  }
  const fill = (bytes: Uint8Array): void => {
    for (const at of bytes.keys()) bytes[at] = random() % 256
  }
  const engine = await startEngine({
    id,
    storage: engineStorage,
    applied: applied.index,
    electionTicks,
    fill,
  })
  member = new RunningMember(settings, engine, start)
  const address = start.membership.members.get(id) ?? settings.address
  await transport.start({ cluster, id, address, storageId }, member)
  transport.setMembers(start.membership.members, start.membership.index)
  const running = member
  notify(() => observer?.onMemberOpen?.({ log: storage.log.log.name, stats: () => running.stats }))
  // Nobody else could.
  if (start.membership.members.size === 1) member.campaign()
  return member
}

/**
 * The log begins behind a snapshot of the state as it is now. So whoever comes later gets a snapshot, and with it the members that the
 * cluster began with.
 */
async function begin<C, R>({ storage, machine, members }: MemberSettings<C, R>): Promise<void> {
  const membership: Membership = { index: first.index, members, removed: [] }
  const writer = storage.snapshots.create({ ...first, membership: membershipCodec.encode(membership) })
  await writeSnapshot(writer, new Sessions().record(), machine.save())
  storage.saveSync({ hardState: { currentTerm: first.term, votedFor: undefined }, snapshot: first })
}
