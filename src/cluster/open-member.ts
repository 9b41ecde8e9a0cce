/** Replicated state for a program of the user's: what `holdfast/cluster` is for. See `docs/cluster.md`. */
import { randomInt } from 'node:crypto'
import { InvalidArgumentError, type StoreObserver, show, toldOpenFailure } from '../base/index.ts'
import { RaftStorage } from '../raft/index.ts'
import type { Transport } from '../transport/index.ts'
import { tcpTransport } from '../transport/index.ts'
import type { Machine } from './machine.ts'
import type { MemberStatus } from './running-member.ts'
import { startMember } from './start-member.ts'

export interface MemberOptions<C, R> {
  /** Where `holdfast init` has created this member's storage. */
  readonly directory: string
  /** This member's own, 1 or more: no other one may ever have the same. */
  readonly id: number
  /**
   * Who begins the cluster: ids and addresses, `host:port`. The same for all of them. Later the cluster itself knows its members. One that
   * joins it is not among them, and gives its own {@link address}.
   */
  readonly members: Readonly<Record<number, string>>
  readonly machine: Machine<C, R>
  /** Where this member listens, if `members` does not say it. */
  readonly address?: string | undefined
  /** The cluster's name: members of others are refused. Default `cluster`. */
  readonly cluster?: string | undefined
  /** Default: TCP without TLS, for a network that you trust. */
  readonly transport?: Transport | undefined
  /** How long a proposal or a read is tried, in milliseconds. Default 10,000. */
  readonly timeoutMs?: number | undefined
  /** For [metrics](../../docs/metrics.md): from `createMetrics`. The log's name is `CLUSTER-ID`. */
  readonly observer?: StoreObserver | undefined
  /** The member has stopped by itself, because of `error`. Default: a process warning. */
  readonly onFailed?: ((error: unknown) => void) | undefined
}

export interface ProposeOptions {
  /** Of an `OutcomeUnknownError`: the same proposal is made again, and applied once. */
  readonly id?: string | undefined
}

/** Every method rejects with `MemberClosedError` once the member is closed or has stopped. */
export interface Member<C, R> {
  /**
   * Replicates `command`, from any member. Resolves with what `apply` has returned here: the command is on the disks of a majority.
   * @throws {InvalidArgumentError} it cannot be encoded, or has more than 4 MiB
   * @throws {NotCommittedError} it was not made, and never will be
   * @throws {OutcomeUnknownError} it may have been made, or may still be: propose it again with the error's `id`
   * @throws {ResultLostError} it was made, and its result is not known here
   */
  propose(command: C, options?: ProposeOptions): Promise<R>
  /**
   * Calls `read` when the state machine here has everything that was acknowledged anywhere before this call.
   * @throws {NoMajorityError} nothing was read
   */
  read<T>(read: () => T): Promise<T>
  readonly status: MemberStatus
  readonly members: {
    /**
     * Adds a member. Open it with an empty storage, before or after; it counts for majorities at once. Rejects as {@link propose}.
     * @throws {InvalidArgumentError} there was one with this id before
     * @throws {NoMajorityError} nothing was changed
     */
    add(id: number, address: string): Promise<void>
    /** Removes a member for good: one that has lost its disk, for example. Its id is not given again. */
    remove(id: number): Promise<void>
  }
  /** Stops, and closes the storage. What was proposed and not answered is rejected. Twice is fine. */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** Elections begin after 10 to 20 of them without a leader. */
const tickMs = 100

const snapshotAfterBytes = 64 * 1024 * 1024

/**
 * Opens a member of a cluster, which goes on with what it has on disk.
 * @throws {LogNotFoundError} there is no storage in `directory`. At the very first start run `holdfast init`; later the disk is lost, or not
 *   mounted: remove the member, and add another
 * @throws {ForeignMemberError} the storage is another member's
 * @throws {FeatureDisabledError} etcd's raft library was not built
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
  let ticking: NodeJS.Timeout | undefined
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
      clearInterval(ticking)
      onFailed(error)
    },
  }).catch(async (error) => {
    await transport.close()
    storage.close()
    throw toldOpenFailure(observer, { log: name, store: 'member' }, error)
  })
  ticking = setInterval(() => running.tick(), tickMs)
  const close = async (): Promise<void> => {
    clearInterval(ticking)
    await running.close()
  }
  return {
    propose: (command, { id: known } = {}) => running.propose(command, known),
    read: (read) => running.read(read),
    get status() {
      return running.status
    },
    members: {
      add: (added, at) => running.change({ id: checkId(added), address: checkAddress(at) }),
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
  const all = new Map(
    Object.entries(members).map(([member, at]) => [checkId(Number(member)), checkAddress(at)]),
  )
  if (all.has(id) || address !== undefined) return all
  throw new InvalidArgumentError(
    'address',
    `Cannot open member ${id}: give its address, or put it among \`members\``,
  )
}

function checkId(id: unknown): number {
  if (Number.isSafeInteger(id) && (id as number) > 0) return id as number
  throw new InvalidArgumentError('id', `Cannot use ${show(id)} as a member's id: give an integer from 1 on`)
}

function checkAddress(address: unknown): string {
  if (typeof address === 'string' && address !== '') return address
  throw new InvalidArgumentError(
    'address',
    `Cannot use ${show(address)} as a member's address: give \`host:port\``,
  )
}

function warn(error: unknown): void {
  process.emitWarning(error as Error)
}
