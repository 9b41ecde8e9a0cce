/** Recovers a member from its store, then starts its engine and transport. Repeats that after a failure. */

import { reportOpenFailure } from '../base/index.ts'
import { Replica, resolveReplicaTuning, type StateMachine, Supervisor } from '../replica/index.ts'
import type { DriverSettings, ProtocolStore } from './driver.ts'
import { StaleStoreError } from './errors.ts'
import { claimStore, type StoredIdentity } from './identity.ts'
import { resolveMemberLimits } from './member-tuning.ts'
import { decodeMemberIds, membershipCodec, reduceMembership } from './membership.ts'
import { type MemberDeps, RunningMember } from './running-member.ts'

export interface MemberSettings<C, R> extends Omit<MemberDeps, 'store' | 'onStopped'>, DriverSettings {
  readonly machine: StateMachine<C, R>
  /** Opens the store for `protocol`. `create` is true at most for the first call. */
  readonly openStore: (create: boolean) => ProtocolStore
  /** Called after a failure that reopening the store cannot cure. */
  readonly onFailed: (error: unknown) => void
  /** Initial membership. A member that is not listed waits until the cluster adds it. */
  readonly members: ReadonlyMap<number, string>
  /** Advertised address. Default: the one in the stored membership, or else in `members`. */
  readonly address: string | undefined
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
      const store = settings.openStore(settings.create !== undefined && !isReopening)
      try {
        // A machine that has applied entries must be restored from a snapshot. Its store was purged by then.
        if (previous && previous.status.applied > 0 && store.replicaLog.purgeBoundary.index === 0)
          throw new StaleStoreError(id, 'it lacks the entries that this process has applied')
        previous = await startRun({ ...settings, store, onStopped })
        return previous
      } catch (error) {
        // Report the original error, of which a failure to close is usually a consequence.
        await Promise.allSettled([transport.close(), (async () => store.close())()])
        throw reportOpenFailure(observer, { log: store.logStore.name, store: 'member' }, error)
      }
    },
  })
}

async function startRun<C, R>(settings: RunSettings<C, R>): Promise<RunningMember<C, R>> {
  const { id, cluster, store, machine, runtime } = settings
  const identity = await claimStore({ ...settings, random: () => runtime.random() })
  const founding = identity.current.bootstrapMembership
  if (founding && store.replicaLog.lastIndex === 0) store.found()
  const replica = await Replica.open({
    ...resolveReplicaTuning(settings),
    log: store.replicaLog,
    snapshots: store.snapshots,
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
    if (founding && store.replicaLog.purgeBoundary.index === 0) {
      replica.purge((await replica.takeSnapshot()).index)
      await store.logStore.sync()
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
  const { id, cluster, store, transport, members, listen } = settings
  const stored = replica.membership?.bytes
  const membership = stored
    ? membershipCodec.decode(stored)
    : { index: 0, members, learners: [], removed: [] }
  const createDriver = await store.loadDriver(settings, replica)
  // A founder that has applied its own removal must stay reachable, because its vote may still be needed.
  const address = settings.address ?? membership.members.get(id) ?? members.get(id)
  const recovered = { identity, replica, membership, address, configuredMembers: members }
  const member = new RunningMember<C, R>(settings, recovered, createDriver)
  await transport.start({ cluster, id, address, listen }, member)
  member.start()
  return member
}
