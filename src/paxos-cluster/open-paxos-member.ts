import {
  checkClusterName,
  checkFunction,
  checkObject,
  checkOptions,
  checkPositive,
  formatValue,
  InvalidArgumentError,
  invalidArgument,
  LogNotFoundError,
  messageOf,
  reportOpenFailure,
} from '../base/index.ts'
import { bytesCodec } from '../codec/index.ts'
import { loadOmniPaxos } from '../engines/index.ts'
import { type OpenPaxosStorageOptions, PaxosStorage } from '../paxos/index.ts'
import {
  paxosLog,
  Replica,
  type ReplicaTuning,
  replicaTuningNames,
  resolveReplicaTuning,
  type StateMachine,
  Supervisor,
  systemRuntime,
  toStateMachine,
} from '../replica/index.ts'
import { type Transport, tcpTransport } from '../transport/index.ts'
import { keepInitialState } from './initial-state.ts'
import type { PaxosMember, PaxosMemberEvent, PaxosMemberOptions } from './member.ts'
import {
  checkRosterChange,
  type Roster,
  type RosterChange,
  reduceRoster,
  rosterCodec,
  sortedIds,
} from './roster.ts'
import { PaxosRunner, type RunnerDeps } from './runner.ts'
import { claimPaxosStore, storedStart } from './store.ts'

const warningIntervalMs = 10_000
const optionNames = [
  ...replicaTuningNames,
  'directory',
  'id',
  'members',
  'machine',
  'address',
  'listen',
  'cluster',
  'transport',
  'electionTimeoutMs',
  'onEvent',
  'onFailed',
  'allowUnlocked',
]

/**
 * Opens a member of an OmniPaxos cluster and recovers its state from disk.
 *
 * @throws {InvalidArgumentError} If an option is invalid, or the store belongs to a Raft node.
 * @throws {LogNotFoundError} If `directory` has no store. For a new member, run `holdfast init`.
 * @throws {IdentityMismatchError} If the store belongs to another member, cluster or set of founders.
 * @throws {FeatureDisabledError} If the WebAssembly build of OmniPaxos is missing.
 */
export async function openPaxosMember<C, R>(options: PaxosMemberOptions<C, R>): Promise<PaxosMember<C, R>> {
  checkOptions(options, optionNames)
  const { cluster = 'cluster', electionTimeoutMs = 1000, transport = tcpTransport() } = options
  const { onEvent = warnOfErrors(), onFailed = (error) => process.emitWarning(error as Error) } = options
  checkPositive('electionTimeoutMs', electionTimeoutMs)
  if (electionTimeoutMs >= 2 ** 31)
    throw invalidArgument('electionTimeoutMs', 'less than 2^31', electionTimeoutMs)
  checkClusterName(cluster)
  checkFunction('onEvent', onEvent)
  checkFunction('onFailed', onFailed)
  const founders = checkFounders(options, transport)
  const machine = toStateMachine(options.machine)
  const { observer, failpoints } = resolveReplicaTuning(options)
  const name = `${cluster}-${options.id}`
  const { directory, allowUnlocked } = options
  const member = await startPaxosMember({
    ...options,
    cluster,
    founders,
    machine,
    openStorage: () => openStorage(directory, { name, observer, failpoints, allowUnlocked }),
    transport,
    runtime: systemRuntime,
    onEvent,
    onFailed,
  })
  const timer = setInterval(() => member.tick(), electionTimeoutMs / 10)
  void member.ended.then(() => clearInterval(timer))
  return toMember(member, transport)
}

type Derived = 'replica' | 'startEngine' | 'storageId' | 'starts' | 'timeoutMs'

interface MemberSettings<C, R>
  extends Omit<RunnerDeps<C, R>, Derived | 'storage' | 'onStopped'>,
    ReplicaTuning {
  readonly machine: StateMachine<C, R>
  readonly openStorage: () => PaxosStorage<Uint8Array>
  /** Called after a failure that reopening the store cannot cure. */
  readonly onFailed: (error: unknown) => void
}

/** Starts a member without a timer, so that a simulation can supply the ticks. */
export function startPaxosMember<C, R>(
  settings: MemberSettings<C, R>,
): Promise<Supervisor<PaxosRunner<C, R>>> {
  const { id, machine, transport, runtime, observer, onEvent, onFailed } = settings
  const resetMachine = keepInitialState(machine)
  return Supervisor.start({
    id,
    timeoutMs: resolveReplicaTuning(settings).timeoutMs,
    now: () => runtime.now(),
    onEvent,
    onFailed,
    async open({ onStopped }) {
      const storage = settings.openStorage()
      try {
        await resetMachine()
        return await startRun({ ...settings, storage, onStopped })
      } catch (error) {
        // Report the original error, of which a failure to close is usually a consequence.
        await Promise.allSettled([transport.close(), (async () => storage.close())()])
        throw reportOpenFailure(observer, { log: storage.log.name, store: 'member' }, error)
      }
    },
  })
}

async function startRun<C, R>(
  settings: MemberSettings<C, R> & Omit<RunnerDeps<C, R>, Derived>,
): Promise<PaxosRunner<C, R>> {
  const tuning = resolveReplicaTuning(settings)
  const { id, cluster, founders, storage, machine, runtime } = settings
  const startEngine = await loadOmniPaxos()
  const isFounder = founders.members.has(id)
  const owner = { cluster, id, founders: isFounder ? sortedIds(founders) : [], storageId: runtime.random() }
  const { storageId, starts } = claimPaxosStore(storage, owner)
  const replica = await Replica.open({
    ...tuning,
    log: paxosLog(storage),
    snapshots: storage.snapshots,
    machine,
    id,
    runtime,
    clusterId: cluster,
    initialMembership: isFounder ? { index: 0, bytes: rosterCodec.encode(founders) } : undefined,
    pinnedSnapshotIndex: () => storedStart(storage).index,
    reduceMembership: reduceRoster,
    memberIds: (bytes) => (bytes ? sortedIds(rosterCodec.decode(bytes)) : []),
  })
  try {
    const runner = new PaxosRunner({ ...settings, ...tuning, replica, startEngine, storageId, starts })
    await runner.start()
    return runner
  } catch (error) {
    await Promise.allSettled([replica.close()])
    throw error
  }
}

function openStorage(
  directory: string,
  options: OpenPaxosStorageOptions<Uint8Array, unknown> & { readonly name: string },
): PaxosStorage<Uint8Array> {
  try {
    return PaxosStorage.open(directory, { ...options, entryCodec: bytesCodec })
  } catch (error) {
    if (!(error instanceof LogNotFoundError)) throw error
    // The store's advice names its own option, which members do not accept.
    throw new LogNotFoundError(options.name, error.message.replace(' or `create: true`', ''))
  }
}

function toMember<C, R>(member: Supervisor<PaxosRunner<C, R>>, transport: Transport): PaxosMember<C, R> {
  const newcomer = (id: number, address: string) => ({
    id: checkId(id),
    address: checkAddress(address, transport),
  })
  const change = (change: RosterChange) => member.call((run) => run.change(change))
  return {
    propose: (command, options) => member.call((run) => run.propose(command, options)),
    read: (read, options) => member.call((run) => run.read(read, options)),
    snapshot: () => member.call((run) => run.snapshot()),
    whileLeading: (work) => member.whileLeading(work),
    get status() {
      return member.status
    },
    members: {
      add: async (id, address) => change({ add: newcomer(id, address) }),
      remove: async (id) => change({ remove: checkId(id) }),
      replace: async (oldId, id, address) => change({ remove: checkId(oldId), add: newcomer(id, address) }),
    },
    close: () => member.close(),
    [Symbol.asyncDispose]: () => member.close(),
  }
}

function checkFounders<C, R>(
  { id, members, address }: PaxosMemberOptions<C, R>,
  transport: Transport,
): Roster {
  checkObject('members', members, 'addresses by member id')
  const entries = Object.entries(members).map(
    ([key, value]) => [checkId(Number(key)), checkAddress(value, transport)] as const,
  )
  const roster = checkRosterChange({ members: new Map(entries), removed: [] }, {})
  if (typeof roster === 'string') throw new InvalidArgumentError('members', `Invalid members: ${roster}`)
  const listed = roster.members.get(checkId(id))
  if (listed === undefined) checkAddress(address, transport)
  else if (address !== undefined && address !== listed)
    throw new InvalidArgumentError(
      'address',
      `Invalid address ${formatValue(address)}: member ${id} is at ${listed}. Replace the member to move it`,
    )
  return roster
}

function checkId(id: number): number {
  if (Number.isSafeInteger(id) && id > 0) return id
  throw new InvalidArgumentError('id', `Invalid member id ${formatValue(id)}: expected a positive integer`)
}

function checkAddress(address: unknown, transport: Transport): string {
  if (typeof address !== 'string' || address === '')
    throw new InvalidArgumentError(
      'address',
      `Invalid member address ${formatValue(address)}: expected host:port`,
    )
  transport.checkAddress?.(address)
  return address
}

function warnOfErrors(): (event: PaxosMemberEvent) => void {
  let quietUntil = 0
  return (event) => {
    if (!('error' in event) || performance.now() < quietUntil) return
    quietUntil = performance.now() + warningIntervalMs
    process.emitWarning(messageOf(event.error), 'HoldfastPaxosWarning')
  }
}
