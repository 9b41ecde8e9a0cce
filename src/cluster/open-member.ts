/** Public API of `holdfast/cluster`. See `docs/cluster.md`. */
import { checkOptions, formatValue, InvalidArgumentError, reportOpenFailure } from '../base/index.ts'
import { RaftStorage } from '../raft/index.ts'
import {
  type Machine,
  type ProposeOptions,
  type ReplicaTuning,
  replicaTuningNames,
  resolveReplicaTuning,
  systemRuntime,
  toStateMachine,
} from '../replica/index.ts'
import type { Transport } from '../transport/index.ts'
import { tcpTransport } from '../transport/index.ts'
import type { MemberStatus } from './running-member.ts'
import { startMember } from './start-member.ts'

export interface MemberOptions<C, R> extends ReplicaTuning {
  /** Directory of this member's store, created with `holdfast init`. */
  readonly directory: string
  /** Id of this member: a positive integer that is unique in the cluster and never reused. */
  readonly id: number
  /**
   * Initial membership, as `host:port` addresses by id. Must be identical on every member. After the first
   * start, the membership stored in the log takes precedence. A member that joins later is not listed here
   * and sets {@link address} instead.
   */
  readonly members: Readonly<Record<number, string>>
  readonly machine: Machine<C, R>
  /** Listen address as `host:port`. Required if this member is not listed in `members`. */
  readonly address?: string | undefined
  /** Cluster name. Connections from other clusters are rejected. Default: `'cluster'`. */
  readonly cluster?: string | undefined
  /** Transport between members. Default: TCP without TLS, which is safe only on a trusted network. */
  readonly transport?: Transport | undefined
  /** Called when the member stops after a fatal error. Default: emits a process warning. */
  readonly onFailed?: ((error: unknown) => void) | undefined
}

/**
 * A cluster member. Once it is closed or has failed, proposals, reads and membership changes reject with
 * `MemberClosedError`, and `status` throws it.
 */
export interface Member<C, R> {
  /**
   * Replicates and applies `command`. May be called on any member: followers forward it to the leader.
   *
   * @returns The result of `apply` on this member. By then the command is durable on a quorum.
   * @throws {InvalidArgumentError} If the command cannot be encoded or exceeds 4 MiB.
   * @throws {NotCommittedError} If the command was not committed and never will be.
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
   */
  read<T>(read: () => T): Promise<T>
  /** Writes a snapshot of this member's state. It is durable when the promise resolves. */
  snapshot(): Promise<void>
  readonly status: MemberStatus
  readonly members: {
    /**
     * Adds a voting member. Open it with an empty store, before or after this call. It counts toward the
     * quorum size immediately. Can also reject with the errors of {@link propose}.
     *
     * @throws {InvalidArgumentError} If the id belongs to a removed member.
     * @throws {NoQuorumError} If no quorum responds within `timeoutMs`. The membership is unchanged.
     */
    add(id: number, address: string): Promise<void>
    /**
     * Removes a member permanently, for example after it loses its disk. Its id cannot be reused.
     *
     * @throws {InvalidArgumentError} If `id` is not a member, or is the last member.
     */
    remove(id: number): Promise<void>
  }
  /** Stops the member, rejects pending proposals and reads, and closes the store. Idempotent. */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** Tick interval. A member starts an election after 10 to 20 ticks without hearing from a leader. */
const tickMs = 100

/**
 * Opens a cluster member and recovers its state from disk.
 *
 * @throws {LogNotFoundError} If `directory` has no store. For a new member, run `holdfast init`. Otherwise,
 *   check that the disk is mounted. If the data is lost, remove the member and add one with a new id.
 * @throws {IdentityMismatchError} If the store belongs to another member or cluster.
 * @throws {FeatureDisabledError} If the WebAssembly build of etcd's raft library is missing.
 */
export async function openMember<C, R>(options: MemberOptions<C, R>): Promise<Member<C, R>> {
  checkOptions(options, [
    ...replicaTuningNames,
    'directory',
    'id',
    'members',
    'machine',
    'address',
    'cluster',
    'transport',
    'onFailed',
  ])
  const { directory, id, address, cluster = 'cluster', onFailed = warn } = options
  const machine = toStateMachine(options.machine)
  const tuning = resolveReplicaTuning(options)
  const { observer, failpoints } = tuning
  const members = checkMembers(options)
  const transport = options.transport ?? tcpTransport()
  const name = `${cluster}-${id}`
  const storage = RaftStorage.open(directory, { name, observer, failpoints })
  let tickTimer: NodeJS.Timeout | undefined
  const running = await startMember({
    id,
    cluster,
    members,
    address,
    storage,
    machine,
    transport,
    ...tuning,
    runtime: systemRuntime,
    onFailed: (error) => {
      clearInterval(tickTimer)
      onFailed(error)
    },
  }).catch(async (error) => {
    await transport.close()
    storage.close()
    throw reportOpenFailure(observer, { log: name, store: 'member' }, error)
  })
  tickTimer = setInterval(() => running.tick(), tickMs)
  const close = async (): Promise<void> => {
    clearInterval(tickTimer)
    await running.close()
  }
  return {
    propose: (command, proposeOptions) => running.propose(command, proposeOptions),
    snapshot: () => running.takeSnapshot(),
    read: (read) => running.read(read),
    get status() {
      return running.status
    },
    members: {
      add: (added, memberAddress) =>
        running.change({ id: checkId(added), address: checkAddress(memberAddress) }),
      remove: (removed) => running.change({ id: checkId(removed), address: undefined }),
    },
    close,
    [Symbol.asyncDispose]: close,
  }
}

function checkMembers({
  id,
  members,
  address,
}: Pick<MemberOptions<never, never>, 'id' | 'members' | 'address'>): ReadonlyMap<number, string> {
  checkId(id)
  const addresses = new Map(
    Object.entries(members).map(([member, memberAddress]) => [
      checkId(Number(member)),
      checkAddress(memberAddress),
    ]),
  )
  if (addresses.has(id) || address !== undefined) return addresses
  throw new InvalidArgumentError(
    'address',
    `Member ${id} has no address: set the \`address\` option or list the member in \`members\``,
  )
}

function checkId(id: unknown): number {
  if (Number.isSafeInteger(id) && (id as number) > 0) return id as number
  throw new InvalidArgumentError('id', `Invalid member id ${formatValue(id)}: expected a positive integer`)
}

function checkAddress(address: unknown): string {
  if (typeof address === 'string' && address !== '') return address
  throw new InvalidArgumentError(
    'address',
    `Invalid member address ${formatValue(address)}: expected host:port`,
  )
}

function warn(error: unknown): void {
  process.emitWarning(error as Error)
}
