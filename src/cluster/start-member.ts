/** Recovers a member from its store, then starts its engine and transport. Repeats that after a failure. */

import { reportOpenFailure, UnavailableError } from '../base/index.ts'
import { startEtcdRaft } from '../engines/index.ts'
import { asEtcdRaftStorage, type RaftStorage } from '../raft/index.ts'
import { Replica, raftLog, resolveReplicaTuning, type StateMachine, Supervisor } from '../replica/index.ts'
import { StaleStoreError } from './errors.ts'
import { claimStore, type StoredIdentity } from './identity.ts'
import { resolveMemberLimits } from './member-tuning.ts'
import { decodeEngineMembers, decodeMemberIds, membershipCodec, reduceMembership } from './membership.ts'
import { type MemberDeps, RunningMember } from './running-member.ts'

export interface MemberSettings<C, R> extends Omit<MemberDeps, 'storage' | 'onStopped'> {
  readonly machine: StateMachine<C, R>
  /** Opens the store. `create` is true at most for the first call. */
  readonly openStorage: (create: boolean) => RaftStorage
  /** Called after a failure that reopening the store cannot cure. */
  readonly onFailed: (error: unknown) => void
  /** Initial membership. A member that is not listed waits until the cluster adds it. */
  readonly members: ReadonlyMap<number, string>
  /** Advertised address. Default: the one in the stored membership, or else in `members`. */
  readonly address: string | undefined
  /** Engine factory. Default: {@link startEtcdRaft}. */
  readonly startEngine?: typeof startEtcdRaft | undefined
}

type RunSettings<C, R> = MemberSettings<C, R> & MemberDeps

/** A member without a timer, so that a simulation can supply the ticks. */
export type SupervisedMember<C, R> = Supervisor<RunningMember<C, R>>

export function startMember<C, R>(settings: MemberSettings<C, R>): Promise<SupervisedMember<C, R>> {
  const { id, transport, runtime, observer, onEvent, onFailed } = settings
  let previous: RunningMember<C, R> | undefined
  return Supervisor.start({
    id,
    timeoutMs: resolveMemberLimits(settings).timeoutMs,
    now: () => runtime.now(),
    onEvent: (event) => onEvent?.(event),
    onFailed,
    async open({ isReopening, onStopped }) {
      const storage = settings.openStorage(settings.create !== undefined && !isReopening)
      try {
        // A machine that has applied entries must be restored from a snapshot. Its store was purged by then.
        if (previous && previous.status.applied > 0 && storage.log.purgeBoundary.index === 0)
          throw new StaleStoreError(id, 'it lacks the entries that this process has applied')
        previous = await startRun({ ...settings, storage, onStopped })
        return previous
      } catch (error) {
        // Report the original error, of which a failure to close is usually a consequence.
        await Promise.allSettled([transport.close(), (async () => storage.close())()])
        throw reportOpenFailure(observer, { log: storage.name, store: 'member' }, error)
      }
    },
  })
}

async function startRun<C, R>(settings: RunSettings<C, R>): Promise<RunningMember<C, R>> {
  const { id, cluster, storage, machine, runtime } = settings
  const identity = await claimStore({ ...settings, random: () => runtime.random() })
  const founding = identity.current.bootstrapMembership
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
    if (founding && storage.log.purgeBoundary.index === 0) {
      replica.purge((await replica.takeSnapshot()).index)
      await storage.logStore.sync()
    }
    return await startOnReplica(settings, replica, identity)
  } catch (error) {
    await Promise.allSettled([replica.close()])
    throw error
  }
}

async function startOnReplica<C, R>(
  settings: RunSettings<C, R>,
  replica: Replica<C, R>,
  identity: StoredIdentity,
): Promise<RunningMember<C, R>> {
  const { id, cluster, storage, transport, members, runtime, listen, startEngine = startEtcdRaft } = settings
  const stored = replica.membership?.bytes
  const membership = stored
    ? membershipCodec.decode(stored)
    : { index: 0, members, learners: [], removed: [] }
  const engine = await startEngine({
    id,
    storage: {
      ...asEtcdRaftStorage(storage, { membership: stored }, { confState: decodeEngineMembers }),
      snapshot() {
        const info = member.snapshotToSend()?.info
        const { lastIndex } = storage.log
        if (!info) throw new UnavailableError({ index: lastIndex, lastIndex }, 'A snapshot is being written')
        return { metadata: { ...info, confState: decodeEngineMembers(info.membership) }, open: undefined }
      },
    },
    applied: replica.applied.index,
    electionTicks: resolveMemberLimits(settings).electionTicks,
    fillRandom(bytes) {
      for (const offset of bytes.keys()) bytes[offset] = runtime.random() % 256
    },
  })
  const member: RunningMember<C, R> = new RunningMember(settings, { identity, engine, replica, membership })
  // A founder that has applied its own removal must stay reachable, because its vote may still be needed.
  const address = settings.address ?? membership.members.get(id) ?? members.get(id)
  await transport.start({ cluster, id, address, listen }, member)
  member.start()
  return member
}
