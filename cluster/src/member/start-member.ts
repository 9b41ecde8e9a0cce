/** Recovers a member from its store, then starts its engine and transport. Repeats that after a failure. */

import { reportOpenFailure } from 'holdfast'
import { MemberDamagedError, StaleStoreError } from '../context/errors.ts'
import { findDamage } from '../context/failures.ts'
import { claimStore, type StoredIdentity } from '../context/identity.ts'
import type { MemberLocation } from '../context/member-context.ts'
import { resolveMemberLimits } from '../context/member-tuning.ts'
import { decodeMemberIds, isSoleFounder, membershipCodec, reduceMembership } from '../context/membership.ts'
import type { BatchMachine } from '../replica/index.ts'
import { Replica, resolveReplicaTuning, storedMembership } from '../replica/index.ts'
import type { DriverSettings, MemberStore } from '../replication/driver-setup.ts'
import { RepairRun } from './repair-run.ts'
import { type MemberDeps, RunningMember } from './running-member.ts'
import { type RunRequest, Supervisor } from './supervisor.ts'

export interface MemberSettings<C, R> extends Omit<MemberDeps, 'store' | 'onStopped'>, DriverSettings {
  readonly machine: BatchMachine<C, R>
  /** Opens the store for `protocol`. `create` is true at most for the first call. */
  readonly openStore: (create: boolean) => MemberStore
  /** Called after a failure that reopening the store cannot cure. */
  readonly onFailed: (error: unknown) => void
  /** Initial membership. A member that is not listed waits until the cluster adds it. */
  readonly members: ReadonlyMap<number, string>
  /** Advertised address. Default: the one in the stored membership, or else in `members`. */
  readonly address: string | undefined
}

type RunSettings<C, R> = MemberSettings<C, R> & MemberDeps & RunRequest & { readonly store: MemberStore }

/** Starts a member without a timer, so that a simulation can supply the ticks. */
export function startMember<C, R>(settings: MemberSettings<C, R>): Promise<Supervisor<C, R>> {
  const { id, members, transport, runtime, observer, onEvent, onFailed } = settings
  // Never create a store for a sole founder. If it had lost its volume, it might have no peer to tell it so,
  // and would found its cluster a second time.
  const mayCreate = settings.create !== undefined && !isSoleFounder(members, id)
  let previous: RunningMember<C, R> | undefined
  const open = async (request: RunRequest): Promise<RunningMember<C, R> | RepairRun> => {
    const store = settings.openStore(mayCreate && !request.isReopening)
    try {
      // If an earlier run applied entries, the machine can be reset only by restoring a snapshot. The log of
      // such a member has already been purged, so a log that was never purged cannot be the same store.
      if (previous && previous.status.applied > 0 && store.replicaLog.purgeBoundary.index === 0)
        throw new StaleStoreError(id, 'it lacks the entries that this process has applied')
      const run = await startRunOrRepair({ ...settings, ...request, store })
      if (run instanceof RunningMember) previous = run
      return run
    } catch (error) {
      // Report before closing, so that the observer knows that the log closes after a failure.
      reportOpenFailure(observer, { log: store.logStore.name, store: 'member' }, error)
      // Throw the original error, of which a failure to close is usually a consequence.
      await Promise.allSettled([transport.close(), (async () => store.close())()])
      throw error
    }
  }
  return Supervisor.start({
    id,
    timeoutMs: resolveMemberLimits(settings).timeoutMs,
    now: () => runtime.now(),
    onEvent: (event) => onEvent?.(event),
    onFailed,
    open: (request) =>
      open(request).catch((error) => {
        // Any other damage has led to a repair.
        if (findDamage(error) === undefined) throw error
        throw new MemberDamagedError(id, 'its vote or the end of its log may be lost', error)
      }),
  })
}

async function startRunOrRepair<C, R>(settings: RunSettings<C, R>): Promise<RunningMember<C, R> | RepairRun> {
  const { runtime } = settings
  const { clock } = resolveMemberLimits(settings)
  const identity = claimStore({ ...settings, clock, random: () => runtime.random() })
  if (settings.damage) return await startRepair(settings, identity, settings.damage)
  try {
    return await startRun(settings, identity)
  } catch (error) {
    const damage = findDamage(error)
    if (damage === undefined) throw error
    return await startRepair(settings, identity, damage)
  }
}

async function startRepair<C, R>(
  settings: RunSettings<C, R>,
  identity: StoredIdentity,
  damage: Error,
): Promise<RepairRun> {
  const { store } = settings
  const location = locate(settings, storedMembership(store.replicaLog, store.snapshots)?.bytes)
  const run = await RepairRun.prepare({ ...settings, identity, ...location, damage })
  return await connect(settings, location, run)
}

async function startRun<C, R>(
  settings: RunSettings<C, R>,
  identity: StoredIdentity,
): Promise<RunningMember<C, R>> {
  const { id, cluster, store, machine, runtime } = settings
  const founding = identity.current.bootstrapMembership
  if (founding && store.replicaLog.lastIndex === 0) store.found()
  const replica = await Replica.open({
    ...resolveReplicaTuning(settings),
    observer: settings.observer,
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
      await store.logStore.flush()
    }
    const location = locate(settings, replica.membership?.bytes)
    const createDriver = await store.loadDriver(settings, replica)
    const member = new RunningMember<C, R>(settings, { identity, replica, ...location }, createDriver)
    return await connect(settings, location, member)
  } catch (error) {
    await Promise.allSettled([replica.close()])
    throw error
  }
}

/** Returns the membership, and the addresses from which a run starts. */
function locate(
  { id, members, address }: Pick<MemberSettings<never, unknown>, 'id' | 'members' | 'address'>,
  stored: Uint8Array | undefined,
): MemberLocation {
  const membership = stored
    ? membershipCodec.decode(stored)
    : { index: 0, members, learners: [], removed: [] }
  // A founder that has applied its own removal must stay reachable, because its vote may still be needed.
  return {
    membership,
    address: address ?? membership.members.get(id) ?? members.get(id),
    configuredMembers: members,
  }
}

/** Starts the transport, and then the run. */
async function connect<C, R, Run extends RunningMember<C, R> | RepairRun>(
  { id, cluster, transport, listen }: RunSettings<C, R>,
  { address }: MemberLocation,
  run: Run,
): Promise<Run> {
  await transport.start({ cluster, id, address, listen }, run)
  run.start()
  return run
}
