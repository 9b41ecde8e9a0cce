/** Tests a user's consensus engine on Holdfast's storage. See `docs/testing.md`. */
import { randomInt } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { Codec } from '../../base/codec/index.ts'
import {
  checkBoolean,
  checkFunction,
  checkOptions,
  invalidArgument,
  type Protocol,
  resolveProtocol,
} from '../../base/index.ts'
import { checkCodec } from '../../storage/log/index.ts'
import {
  Acceptor,
  checkLimit,
  maxLimitBytes,
  type PaxosMessage,
  PaxosStorage,
} from '../../storage/paxos/index.ts'
import { RaftStorage } from '../../storage/raft/index.ts'
import { claimOfAcceptor, type PaxosClaim, type RaftClaim } from '../hosts/claims.ts'
import { withReplacedGlobals } from '../hosts/process-globals.ts'
import { formatStep } from '../hosts/timeline.ts'
import { type EngineFault, faultScenarios } from '../schedule/scenarios.ts'
import {
  addReport,
  checkSeedOptions,
  minimize,
  type ScheduleViolation,
  type SeedOptions,
  SimulationError,
  seedOptionNames,
} from '../schedule/seeds.ts'
import { type EngineContext, type EngineNode, type EngineReport, emptyEngineCounts } from './engine.ts'
import { type EngineRun, type EngineViolation, runEngine } from './engine-cluster.ts'
import { type IgnorableRule, ignorableRules } from './engine-history.ts'
import { crashSites, type Engine } from './engine-process.ts'
import { type EngineSchedule, generateEngineSchedule } from './engine-schedule.ts'
import { explainViolation } from './explanation.ts'
import { formatNodeEvent, type NodeEvent, sendOf } from './node-events.ts'

export const engineFaults: readonly EngineFault[] = Object.keys(faultScenarios) as EngineFault[]

/** The options of {@link simulateEngine} that both protocols have. */
export interface EngineOptions<Storage, Message, Claim> extends SeedOptions<EngineFault> {
  /**
   * Starts a node from its store, at first and after every crash. It must not wait for its peers, which can
   * reach it only afterward.
   */
  readonly start: (
    context: EngineContext<Storage, Message>,
  ) => EngineNode<Message> | Promise<EngineNode<Message>>
  /** Returns what a message says is durable on its sender, or `undefined` if it says nothing about that. */
  readonly claims: (
    message: Message,
    route: {
      readonly from: number
      readonly to: number
      /** The message that this one answers, if it was sent with the `reply` of `receive`. */
      readonly request: Message | undefined
    },
  ) => Claim | undefined
  /** Number of nodes, at least 2. Default: from 3 to 5, depending on the seed. */
  readonly nodes?: number | undefined
  /**
   * Set this if the engine answers reads under a lease, which assumes that all clocks run at the same rate.
   * Each run then begins with phases that respect this assumption, and in which leaders are cut off or
   * delayed while they still receive reads. The faults `clock`, `pause` and `churn` break the assumption, so
   * they are injected only after the last read. Leaders are replaced in this way only if there are at least
   * three nodes and the fault `partition` is enabled. Default: false.
   */
  readonly leases?: boolean | undefined
  /** Rules not to check, to see what lies behind a known bug. That bug may break other rules too. Default: none. */
  readonly ignore?: readonly IgnorableRule[] | undefined
}

/** Options of {@link simulateEngine} for an engine on `RaftStorage`. */
export interface RaftEngineOptions<Message, T> extends EngineOptions<RaftStorage<T>, Message, RaftClaim> {
  /** Default: `'raft'`. */
  readonly protocol?: 'raft' | undefined
  /** As in `RaftStorage.open`. */
  readonly codec?: Codec<T> | undefined
}

/** Options of {@link simulateEngine} for an engine on `PaxosStorage`. */
export interface PaxosEngineOptions<Message, T, S>
  extends EngineOptions<PaxosStorage<T, S>, Message, PaxosClaim> {
  readonly protocol: 'paxos'
  readonly storage?: undefined
  /** As in `PaxosStorage.open`. */
  readonly entryCodec?: Codec<T> | undefined
  /** As in `PaxosStorage.open`. */
  readonly snapshotCodec?: Codec<S> | undefined
}

/** Options of {@link simulateEngine} for an engine on an `Acceptor`. Its `start` must open the `Applier`. */
export interface AcceptorEngineOptions<Message>
  extends Omit<EngineOptions<Acceptor, Message, PaxosClaim>, 'claims'> {
  readonly protocol: 'paxos'
  readonly storage: 'acceptor'
  /**
   * Returns what a message says is durable on its sender, or the acceptor's message that it carries, whose claim
   * the simulation knows. Default: the acceptor's messages are sent as they are, and no others claim anything.
   */
  readonly claims?: EngineOptions<Acceptor, Message, PaxosClaim | PaxosMessage>['claims'] | undefined
  /** As in `Acceptor.open`. A few thousand bytes make `append` refuse entries in most runs. */
  readonly maxUndecidedBytes?: number | undefined
}

/** Each class of storage, and the options that are passed on to its `open`. */
const stores: Record<Protocol | 'acceptor', { open: Engine['open']; optionNames: readonly string[] }> = {
  raft: { open: RaftStorage.open, optionNames: ['codec'] },
  paxos: { open: PaxosStorage.open, optionNames: ['entryCodec', 'snapshotCodec'] },
  acceptor: { open: Acceptor.open, optionNames: ['maxUndecidedBytes'] },
}

const determinismAdvice =
  'Take randomness from `random` or `Math.random` instead of `node:crypto`, keep no state between runs, import ' +
  'modules before the simulation, and perform I/O only through `storage`, `fileSystem` and `send`'

/**
 * Runs clusters of your consensus engine on the real storage, with simulated disks, networks and clocks, while
 * it injects faults. Each message's claim is checked as it is sent, against the disk as the worst power failure
 * would leave it.
 *
 * Within the nodes, the global timers, clocks and `Math.random` are simulated. Other code is unaffected.
 *
 * @throws {SimulationError} If the engine breaks a rule of consensus, which the message names. Also if its code throws
 *   an exception, or if a run checks no claim, elects no leader or is not deterministic.
 * @throws {InvalidArgumentError} If an option is unknown or invalid.
 */
export async function simulateEngine<Message, T = Uint8Array>(
  options: RaftEngineOptions<Message, T>,
): Promise<EngineReport>
export async function simulateEngine<Message>(options: AcceptorEngineOptions<Message>): Promise<EngineReport>
export async function simulateEngine<Message, T = unknown, S = unknown>(
  options: PaxosEngineOptions<Message, T, S>,
): Promise<EngineReport>
export async function simulateEngine(options: AnyOptions): Promise<EngineReport> {
  const engine = toEngine(options)
  const { seeds = 10, seed: first = randomInt(2 ** 32), shrink = true, faults = engineFaults } = options
  const { nodes, leases = false } = options
  const run = (schedule: EngineSchedule) => runEngine(schedule, engine, faults)
  const total = emptyEngineCounts()
  await withReplacedGlobals(async () => {
    for (let seed = first; seed < first + seeds; seed++) {
      const schedule = generateEngineSchedule(seed, { nodes, faults, leases, crashSites })
      const result = await run(schedule)
      const { violation, report } = result
      const divergence = seed === first || violation ? findDivergence(result, await run(schedule)) : undefined
      if (divergence) throw new SimulationError(seed, divergence)
      if (violation) {
        const smallest = shrink ? await minimize(schedule, violation, run) : violation
        const replay = await runEngine(smallest.schedule, engine, faults, true)
        throw new SimulationError(seed, withExplanation(replay.violation ?? smallest))
      }
      addReport(total, report)
    }
  })
  return { seed: first, seeds, ...total }
}

type AnyOptions =
  | RaftEngineOptions<unknown, unknown>
  | AcceptorEngineOptions<unknown>
  | PaxosEngineOptions<unknown, unknown, unknown>

function toEngine(options: AnyOptions): Engine {
  const protocol = resolveProtocol(options?.protocol)
  const storage: unknown = Reflect.get(Object(options), 'storage')
  const isAcceptor = protocol === 'paxos' && storage === 'acceptor'
  if (storage !== undefined && !isAcceptor)
    throw invalidArgument('storage', "none, or 'acceptor' together with protocol: 'paxos'", storage)
  const { open, optionNames } = stores[isAcceptor ? 'acceptor' : protocol]
  const names = ['protocol', 'storage', 'start', 'claims', 'nodes', 'leases', 'ignore']
  checkOptions(options, [...names, ...optionNames, ...seedOptionNames])
  const { start, claims, nodes = 3, leases = false, ignore = [] } = options
  checkFunction('start', start)
  if (claims !== undefined || !isAcceptor) checkFunction('claims', claims)
  if (!Number.isSafeInteger(nodes) || nodes < 2)
    throw invalidArgument('nodes', 'an integer of at least 2', nodes)
  checkBoolean('leases', leases)
  if (!Array.isArray(ignore) || !ignore.every((rule) => ignorableRules.includes(rule)))
    throw invalidArgument('ignore', `an array with any of ${ignorableRules.join(', ')}`, ignore)
  checkSeedOptions(options, engineFaults)
  const storeOptions = Object.fromEntries(optionNames.map((name) => [name, Reflect.get(options, name)]))
  for (const [name, value] of Object.entries(storeOptions)) {
    if (value === undefined) continue
    if (name === 'maxUndecidedBytes') checkLimit(name, value, maxLimitBytes)
    else checkCodec(name, value)
  }
  return {
    protocol,
    ignore,
    open: (directory, logOptions) => open(directory, { ...storeOptions, ...logOptions }),
    start: start as Engine['start'],
    claims: isAcceptor ? withAcceptorClaims(claims) : (claims as Engine['claims']),
  }
}

function withAcceptorClaims(claims: Engine['claims'] | undefined): Engine['claims'] {
  return (message, route) => {
    if (claims === undefined) return claimOfAcceptor(message as PaxosMessage)
    const claim = claims(message, route)
    return claimOfAcceptor(claim as PaxosMessage, claim)
  }
}

function withExplanation({ message, cause, events, subject }: EngineViolation): ScheduleViolation {
  return { message: subject ? `${message}\n${explainViolation(events, subject)}` : message, cause }
}

/** Compares two runs of one schedule. A violation in either is still reported, because it did happen. */
function findDivergence(first: EngineRun, second: EngineRun): ScheduleViolation | undefined {
  // The content of a message or an error may differ, because it can contain random ids.
  const isSame = (a: NodeEvent | undefined, b: NodeEvent | undefined): boolean => {
    if (!a || !b || a.step !== b.step || a.id !== b.id || a.kind !== b.kind) return false
    if (sendOf(a)) return sendOf(a)?.id === sendOf(b)?.id && sendOf(a)?.to === sendOf(b)?.to
    return 'error' in a || isDeepStrictEqual(a, b)
  }
  const longer = first.events.length > second.events.length ? first.events : second.events
  const position = longer.findIndex((_, at) => !isSame(first.events[at], second.events[at]))
  if (position < 0) return undefined
  const difference = [first, second].map(({ events }) => {
    const event = events[position]
    return event ? formatStep(event.step, formatNodeEvent(event)) : '        nothing more'
  })
  const message = [
    'the engine is not deterministic, so a seed cannot reproduce its failures. Two runs first differed here:',
    ...difference,
    determinismAdvice,
  ].join('\n')
  const violation = first.violation ?? second.violation
  return violation
    ? { ...violation, message: `${withExplanation(violation).message}\nAlso, ${message}` }
    : { message }
}
