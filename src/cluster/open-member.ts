/** Public API of `holdfast/cluster`. See `docs/cluster.md`. */
import { randomInt } from 'node:crypto'
import { formatValue, InvalidArgumentError, reportOpenFailure, type StoreObserver } from '../base/index.ts'
import { RaftStorage } from '../raft/index.ts'
import type { Transport } from '../transport/index.ts'
import { tcpTransport } from '../transport/index.ts'
import type { Machine } from './machine.ts'
import type { MemberStatus } from './running-member.ts'
import { startMember } from './start-member.ts'

export interface MemberOptions<C, R> {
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
  /** Timeout for proposals and reads in milliseconds, including retries. Default: 10,000. */
  readonly timeoutMs?: number | undefined
  /**
   * Observer from `createMetrics`; see [metrics](../../docs/metrics.md). Events use the log name
   * `<cluster>-<id>`.
   */
  readonly observer?: StoreObserver | undefined
  /** Called when the member stops after a fatal error. Default: emits a process warning. */
  readonly onFailed?: ((error: unknown) => void) | undefined
}

export interface ProposeOptions {
  /** The `id` of an `OutcomeUnknownError`, to retry that proposal without applying it twice. */
  readonly id?: string | undefined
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
   * @throws {InvalidArgumentError} If the command cannot be encoded as CBOR or exceeds 4 MiB.
   * @throws {NotCommittedError} If the command was not committed and never will be.
   * @throws {OutcomeUnknownError} If the command may be committed, now or later. Retry with the error's `id`.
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

const snapshotAfterBytes = 64 * 1024 * 1024

/**
 * Opens a cluster member and recovers its state from disk.
 *
 * @throws {LogNotFoundError} If `directory` has no store. For a new member, run `holdfast init`. Otherwise,
 *   check that the disk is mounted. If the data is lost, remove the member and add one with a new id.
 * @throws {IdentityMismatchError} If the store belongs to another member or cluster.
 * @throws {FeatureDisabledError} If the WebAssembly build of etcd's raft library is missing.
 */
export async function openMember<C, R>(options: MemberOptions<C, R>): Promise<Member<C, R>> {
  const {
    directory,
    id,
    machine,
    address,
    cluster = 'cluster',
    timeoutMs = 10_000,
    observer,
    onFailed = warn,
  } = options
  const members = checkMembers(options)
  const transport = options.transport ?? tcpTransport()
  const name = `${cluster}-${id}`
  const storage = RaftStorage.open(directory, { name, observer })
  let tickTimer: NodeJS.Timeout | undefined
  const running = await startMember({
    id,
    cluster,
    members,
    address,
    storage,
    machine,
    transport,
    observer,
    snapshotAfterBytes,
    timeoutTicks: Math.ceil(timeoutMs / tickMs),
    random: () => randomInt(2 ** 48 - 1),
    now: () => performance.now(),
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
    propose: (command, { id: retryId } = {}) => running.propose(command, retryId),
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
