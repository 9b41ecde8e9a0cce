/** Public API of `holdfast-cluster`. See `cluster/docs/guide.md`. */

import { InvalidArgumentError } from 'holdfast'
import { checkFunction, checkObject, checkOptions, invalidArgument, messageOf } from 'holdfast/internal'
import { FileStateMachine, LmdbStateMachine } from 'holdfast/kv'
import { checkClusterName, type MemberTransport } from '../base/index.ts'
import { warnOfProblem } from '../context/events.ts'
import {
  checkMemberAddress,
  checkMemberCount,
  checkMemberId,
  type MemberTuning,
  memberTuningNames,
  resolveMemberLimits,
  tickMs,
} from '../context/member-tuning.ts'
import type { MemberChange } from '../context/membership.ts'
import type { CallOptions } from '../context/waits.ts'
import {
  type BatchMachine,
  type LeaderTask,
  type Machine,
  type ProposeOptions,
  systemRuntime,
  toStateMachine,
} from '../replica/index.ts'
import { transportAdvice } from '../tcp/index.ts'
import { serveAdminSocket } from './admin-socket.ts'
import type { MemberStatus } from './member-status.ts'
import { openStore } from './open-store.ts'
import { startMember } from './start-member.ts'
import type { Supervisor } from './supervisor.ts'

/** Options of {@link openMember}. */
export interface MemberOptions<C, R> extends MemberTuning {
  /** Directory of this member's store, created by `holdfast init` or the `create` option. */
  readonly directory: string
  /** Id of this member: a positive integer that is unique in the cluster and never reused. */
  readonly id: number
  /**
   * The founders, as `host:port` addresses by id. The cluster starts once all of them have met with identical
   * lists. From then on, the log defines the membership, and these addresses are hints for peers that have
   * moved. A member that joins later is not listed here and sets {@link address} instead.
   */
  readonly members: Readonly<Record<number, string>>
  /** The state machine. Each member needs an instance of its own. */
  readonly machine: Machine<C, R>
  /** Advertised address as `host:port`. Required if this member is not a founder, or has moved. */
  readonly address?: string | undefined
  /** Cluster name. Connections from other clusters are rejected. Default: `'cluster'`. */
  readonly cluster?: string | undefined
  /**
   * Transport between members: `tcpTransport({ tls })`, or `tcpTransport({ insecure: true })` if you trust everyone
   * who can reach the port. Each member needs its own.
   */
  readonly transport: MemberTransport
  /** Opens the store even where locks are unsupported. You must ensure a single owner. Default: false. */
  readonly allowUnlocked?: boolean | undefined
  /**
   * Called when the member has stopped for good, after a failure that needs an operator, such as a corrupt
   * vote. A failed write, or damage that a peer can repair, is reported by a `failed` event instead, and a
   * divergence by a `diverged` event. Default: emits a process warning.
   */
  readonly onFailed?: ((error: unknown) => void) | undefined
}

/**
 * A cluster member. After a failed write or damage, its calls reject with `MemberFailedError` until it has
 * reopened its store. Once it has stopped for good, they reject with `ClosedError`. Administrative calls that exceed
 * their time limit reject with `MemberTimeoutError`.
 */
export interface Member<C, R> {
  /**
   * Replicates and applies `command`. May be called on any member: followers forward it to the leader.
   *
   * @returns The result of `apply` on this member. By then the command is durable on a quorum.
   * @throws {InvalidArgumentError} If the command cannot be encoded or exceeds 4 MiB.
   * @throws {NotCommittedError} If the command was not committed and never will be. That includes a command
   *   that may start a TTL, while too few of the members' clocks agree on the time.
   * @throws {OutcomeUnknownError} If the command may be committed, now or later.
   * @throws {OverloadedError} If too many proposals are pending.
   * @throws {ResultLostError} If the command was applied but its result is no longer available.
   */
  propose(command: C, options?: ProposeOptions): Promise<R>
  /**
   * Performs a linearizable read. Calls `read` once the local state machine has applied every command that
   * any member acknowledged before this call, and resolves with its return value.
   *
   * @throws {NoQuorumError} If no quorum responds within `timeoutMs`. `read` is not called.
   * @throws {OverloadedError} If too many reads are pending.
   */
  read<T>(read: () => T, options?: CallOptions): Promise<T>
  /**
   * Writes a snapshot of this member's state. It is durable when the promise resolves.
   *
   * @throws {MachineSnapshotError} If the machine throws. The member keeps running.
   */
  snapshot(options?: CallOptions): Promise<void>
  /**
   * Resolves once `status.state` is `ready`. It keeps waiting while the member has no quorum, catches up, or
   * reopens or repairs its store. Unlike other calls, it has no time limit unless you pass `timeoutMs`.
   *
   * @throws {MemberFailedError} If its state has diverged.
   * @throws {MemberTimeoutError} If `timeoutMs` expires.
   * @throws {ClosedError} If the member stops for good.
   */
  ready(options?: CallOptions): Promise<void>
  /** The local view of the cluster. Never throws, so it suits a readiness probe. */
  readonly status: MemberStatus
  /**
   * Calls `work` each time this member has become the leader and applied all earlier entries. A paused
   * process learns late that it was deposed, so pass `term` to other systems as a fencing token. Unlike
   * revisions, terms can repeat after a restore from backup.
   *
   * If `work` throws, it is called again with backoff. {@link close} and a requested handover abort it, and
   * wait for it to return for up to half of `timeoutMs`.
   *
   * @returns A function that aborts the current run and prevents further ones.
   */
  whileLeading(work: LeaderTask): () => void
  /**
   * Makes member `to` the leader, or by default the most up-to-date follower. May be called on any member.
   *
   * @throws {InvalidArgumentError} If there is no such voter.
   */
  transferLeadership(to?: number, options?: CallOptions): Promise<void>
  /**
   * Membership changes, which may be made on any member. Each is idempotent, and is durable on a quorum of
   * the new voters when it resolves. It rejects with `QuorumLossError` if too few of them respond, and can
   * also reject with the errors of {@link propose}.
   */
  readonly members: {
    /**
     * Adds a learner, and resolves once it has caught up and become a voter. Start it with an empty store.
     *
     * @throws {InvalidArgumentError} If the address is invalid or taken, or the id was used before.
     * @throws {MemberTimeoutError} If it is still a learner. The leader promotes it whenever it catches up.
     */
    add(id: number, address: string, options?: CallOptions): Promise<void>
    /**
     * Records a member's address. Restart that member with the new `address`, before or after this call.
     *
     * @throws {InvalidArgumentError} If `id` is not a member, or the address is invalid or taken.
     */
    update(id: number, address: string, options?: CallOptions): Promise<void>
    /**
     * Removes a member permanently. A leader hands over first. The member closes itself when it finds out.
     *
     * @throws {InvalidArgumentError} If `id` was never a member, or is the last voter.
     */
    remove(id: number, options?: CallOptions): Promise<void>
  }
  /**
   * Waits for the {@link whileLeading} tasks. Then hands over leadership and finishes pending proposals and
   * reads, for up to two election timeouts, rejects those that remain and closes the store. Idempotent.
   */
  close(): Promise<void>
  /** Releases the resource at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * Opens a cluster member and recovers its state from disk. If a peer can replace what is damaged or lost, it
 * resolves with a member that is `repairing`.
 *
 * @throws {InvalidArgumentError} If an option is invalid, `transport` is missing, or `machine` is in use or holds a
 *   state that no snapshot replaces.
 * @throws {LogNotFoundError} If `directory` has no store. For a new member, pass `create`, or run `holdfast init`
 *   if it is a sole founder. Otherwise, check that the disk is mounted. If the data is lost, remove the member and
 *   add one with a new id.
 * @throws {IdentityMismatchError} If the store belongs to another member, cluster or protocol.
 * @throws {MemberDamagedError} If the store is damaged, and the member cannot repair it.
 * @throws {MemberRemovedError} If the member has learned of its removal.
 * @throws {StaleStoreError} If its peers have found that the store was emptied or rolled back.
 * @throws {StateDivergedError} If its state had diverged from the majority's in an earlier run.
 * @throws {FeatureDisabledError} If the WebAssembly build of the protocol's engine is missing.
 */
export async function openMember<C, R>(options: MemberOptions<C, R>): Promise<Member<C, R>> {
  checkOptions(options, [
    ...memberTuningNames,
    'directory',
    'id',
    'members',
    'machine',
    'address',
    'cluster',
    'transport',
    'allowUnlocked',
    'onFailed',
  ])
  const { directory, id, address, cluster = 'cluster', onFailed = warn, onEvent = warnOfProblem } = options
  const machine = toStateMachine(options.machine)
  const { transport } = options
  if (typeof transport?.start !== 'function')
    throw new InvalidArgumentError(
      'transport',
      `Cannot open a member without a transport. ${transportAdvice}`,
    )
  const members = checkMembers(options, transport)
  // Validate the remaining options before a store is created.
  const { protocol } = resolveMemberLimits(options)
  checkMemberCount(protocol, members.size)
  checkClusterName(cluster)
  checkFunction('onFailed', onFailed)
  const { observer, failpoints, allowUnlocked } = options
  const name = `${cluster}-${id}`
  const stopped = new AbortController()
  const member = await startMember({
    ...options,
    cluster,
    members,
    address,
    openStore: (create) =>
      openStore(protocol, directory, { name, observer, failpoints, allowUnlocked, create }),
    machine,
    transport,
    runtime: systemRuntime,
    mayStartTtl: (command) => mayStartTtl(machine, command),
    onFailed,
    onEvent(event) {
      if (event.kind === 'shutdown') stopped.abort()
      return onEvent(event)
    },
  })
  await drive(member, directory, stopped.signal)
  return toMember(member)
}

/** The commands of the key-value store are known. Any command of another machine with deadlines may set one. */
function mayStartTtl<C, R>(machine: BatchMachine<C, R>, command: unknown): boolean {
  if (machine instanceof FileStateMachine || machine instanceof LmdbStateMachine)
    return (command as { readonly ttlMs?: unknown }).ttlMs !== undefined
  return machine.nextDeadline !== undefined
}

/** Supplies the member with ticks and administrative requests until it has stopped. */
async function drive<C, R>(member: Supervisor<C, R>, directory: string, stopped: AbortSignal): Promise<void> {
  const timer = setInterval(() => member.tick(), tickMs)
  void member.ended.then(() => clearInterval(timer))
  if (stopped.aborted) return
  const stopServing = await serveAdminSocket(directory, member).catch((error) =>
    // Some volumes cannot hold sockets, and the member is useful without one.
    warn(
      `\`holdfast-cluster status\`, \`members\` and \`backup\` cannot reach ${directory}: ${messageOf(error)}`,
    ),
  )
  if (stopped.aborted) stopServing?.()
  else stopped.addEventListener('abort', () => stopServing?.())
}

function toMember<C, R>(member: Supervisor<C, R>): Member<C, R> {
  const change = (change: MemberChange, options: CallOptions | undefined) =>
    member.call((run) => run.change(change, options))
  return {
    propose: (command, options) => member.call((run) => run.propose(command, options)),
    read: (read, options) => member.call((run) => run.read(read, options)),
    snapshot: (options) => member.call((run) => run.takeSnapshot(options)),
    ready: (options) => member.ready(options),
    get status() {
      return member.status
    },
    whileLeading: (work) => member.whileLeading(work),
    transferLeadership: (to, options) => member.call((run) => run.transferLeadership(to, options)),
    members: {
      add: (id, address, options) => change({ kind: 'add', id, address }, options),
      update: (id, address, options) => change({ kind: 'update', id, address }, options),
      remove: (id, options) => change({ kind: 'remove', id }, options),
    },
    close: () => member.close(),
    [Symbol.asyncDispose]: () => member.close(),
  }
}

function checkMembers<C, R>(
  { id, members, address }: MemberOptions<C, R>,
  transport: MemberTransport,
): ReadonlyMap<number, string> {
  checkMemberId(id)
  checkObject('members', members, 'addresses by member id')
  // A Map would be read as an empty list.
  if (members instanceof Map) throw invalidArgument('members', 'a plain object', members)
  const addresses = new Map(
    Object.entries(members).map(([key, value]) => [
      checkMemberId(Number(key)),
      checkMemberAddress(value, transport),
    ]),
  )
  if (new Set(addresses.values()).size < addresses.size)
    throw new InvalidArgumentError('members', 'Invalid members: two of them have the same address')
  if (address !== undefined) checkMemberAddress(address, transport)
  if (addresses.has(id) || address !== undefined) return addresses
  throw new InvalidArgumentError(
    'address',
    `Member ${id} has no address: set the \`address\` option or list the member in \`members\``,
  )
}

function warn(error: unknown): void {
  process.emitWarning(error as Error)
}
