/** The options that apply to both real and simulated members. */

import { InvalidArgumentError } from 'holdfast'
import { checkIndex, formatValue, invalidArgument, type Protocol, resolveProtocol } from 'holdfast/internal'
import type { Transport } from 'holdfast/internal/simulation'
import { type ReplicaTuning, replicaTuningNames, resolveReplicaTuning } from '../replica/index.ts'
import type { MemberEvent } from './events.ts'

/** Interval of ticks, and of the leader's heartbeats. */
export const tickMs = 100
const minElectionTimeoutMs = 3 * tickMs
/**
 * Under Paxos, the ballot is encoded as a term whose last two decimal digits are the leader's position among
 * the voters (see `DecidedLog.term`). This limits the number of members.
 */
const maxPaxosMembers = 99

export type Clock = NonNullable<ReplicaTuning['clock']>

export interface MemberTuning extends ReplicaTuning {
  /** The same on every member, and fixed when the store is first opened. Default: `'raft'`. */
  readonly protocol?: Protocol | undefined
  /** Address to bind, such as `0.0.0.0:7001`. Default: the member's advertised address. */
  readonly listen?: string | undefined
  /**
   * Creates a missing store. Safe in a start script: the store stays inactive until all founders confirm that
   * the cluster is new, or until the cluster adds this id. If every founder's volume is empty, a total loss
   * is indistinguishable from a first start. A sole founder has no peer to ask, so it rejects with
   * `LogNotFoundError` until `holdfast init` has created its store.
   */
  readonly create?: 'if-cluster-is-new' | undefined
  /**
   * A follower starts an election after one to two times this period without a leader. It must be at least
   * 300, and well above the slowest round trip and disk write. Use the same value on every member. Default:
   * 1,000.
   */
  readonly electionTimeoutMs?: number | undefined
  /**
   * Limit on the extra log that a member retains for lagging peers, in addition to the usual two
   * compaction intervals. Default: 1 GiB.
   */
  readonly maxRetainedLogBytes?: number | undefined
  /**
   * Whether small log writes run on the event loop while they take under 2 ms, which lowers latency. If the
   * disk hangs without warning, the process freezes, and its peers elect a new leader as after a crash.
   * Only for Raft, because a Paxos member never blocks on a write. Default: `true`.
   */
  readonly blockingWrites?: boolean | undefined
  /** Receives the member's events. Default: emits process warnings for those that need attention. */
  readonly onEvent?: ((event: MemberEvent) => void) | undefined
}

export const memberTuningNames: readonly string[] = [
  ...replicaTuningNames,
  'protocol',
  'listen',
  'create',
  'electionTimeoutMs',
  'maxRetainedLogBytes',
  'blockingWrites',
  'onEvent',
]

export interface MemberLimits {
  readonly protocol: Protocol
  readonly clock: Clock
  readonly timeoutMs: number
  readonly maxPendingBytes: number
  readonly electionTimeoutMs: number
  readonly electionTicks: number
  readonly maxRetainedLogBytes: number
}

/** @throws {InvalidArgumentError} If any of the options is invalid. */
export function resolveMemberLimits(tuning: MemberTuning): MemberLimits {
  const { clock, timeoutMs, maxPendingBytes } = resolveReplicaTuning(tuning)
  const { electionTimeoutMs = 1000, maxRetainedLogBytes = 2 ** 30, create, blockingWrites, onEvent } = tuning
  const check = (name: keyof MemberTuning, isValid: boolean, expected: string): void => {
    if (!isValid && tuning[name] !== undefined) throw invalidArgument(name, expected, tuning[name])
  }
  const protocol = resolveProtocol(tuning.protocol)
  checkIndex('electionTimeoutMs', electionTimeoutMs)
  checkIndex('maxRetainedLogBytes', maxRetainedLogBytes)
  const isInRange = electionTimeoutMs >= minElectionTimeoutMs && electionTimeoutMs < 2 ** 31
  check('electionTimeoutMs', isInRange, `${minElectionTimeoutMs} to 2^31 - 1`)
  check('create', create === 'if-cluster-is-new', '"if-cluster-is-new"')
  check('blockingWrites', typeof blockingWrites === 'boolean', 'a boolean')
  check('blockingWrites', protocol === 'raft', 'no value, because it applies only to Raft')
  check('onEvent', typeof onEvent === 'function', 'a function')
  const electionTicks = Math.ceil(electionTimeoutMs / tickMs)
  return {
    protocol,
    clock,
    timeoutMs,
    maxPendingBytes,
    electionTimeoutMs,
    electionTicks,
    maxRetainedLogBytes,
  }
}

export function checkMemberCount(protocol: Protocol, count: number): void {
  if (protocol === 'paxos' && count > maxPaxosMembers)
    throw invalidArgument('members', `at most ${maxPaxosMembers} under Paxos`, count)
}

export function checkMemberId(id: unknown): number {
  if (Number.isSafeInteger(id) && (id as number) > 0) return id as number
  throw new InvalidArgumentError('id', `Invalid member id ${formatValue(id)}: expected a positive integer`)
}

export function checkMemberAddress(address: unknown, transport: Transport): string {
  if (typeof address !== 'string' || address === '')
    throw new InvalidArgumentError(
      'address',
      `Invalid member address ${formatValue(address)}: expected host:port`,
    )
  transport.checkAddress?.(address)
  return address
}
