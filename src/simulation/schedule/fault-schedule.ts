/**
 * Fault schedules: the settings, faults and client operations of one run. A schedule is plain data that is
 * generated before the run starts, so that it can be printed and shrunk.
 */
import { inspect } from 'node:util'
import type { Protocol } from '../../base/index.ts'
import type { LinkFault } from '../../network/index.ts'

/** Failpoints that start the countdown to a crash, because a random moment rarely falls into these phases. */
export interface CrashSites {
  readonly all: readonly string[]
  /** The two of them that mark the middle and the end of a snapshot's installation. */
  readonly install: readonly [middle: string, end: string]
}

export const memberCrashSites: CrashSites = {
  all: [
    'replica.open.checked',
    'replica.apply.after',
    'replica.control_record.captured',
    'replica.control_record.written',
    'replica.snapshot.before',
    'replica.purge.before',
    'replica.install.committed',
    'replica.install.after',
  ],
  install: ['replica.install.committed', 'replica.install.after'],
}

/** A fault that affects a host for a number of steps. */
export type HostFault =
  | 'down'
  | 'pause'
  | 'slow disk'
  | 'hung disk'
  | 'hung log'
  | 'full disk'
  | 'failing disk'
  | 'slow machine'
  | 'failing snapshot'
  | 'replay of old messages'

export interface ClientRequest {
  readonly number: number
  readonly command: unknown
  /** Whether the proposal has an idempotency key. */
  readonly hasKey: boolean
  readonly abortSteps: number | undefined
}

/**
 * A crash at the `diskCalls`th change to the disk. If `site` is set, counting starts at its next hit.
 */
export interface CrashEvent {
  readonly kind: 'crash'
  readonly site: string | undefined
  readonly diskCalls: number
  readonly isPowerLost: boolean
  readonly durationSteps: number
}

/** An election among the first majority of `order`, without the leader if possible. */
export interface ElectionEvent {
  readonly kind: 'election'
  readonly order: readonly number[]
  /** A member that campaigns at the same time. */
  readonly rival: number | undefined
  /** Whether that majority is cut off from the others, until `durationSteps` after the election. */
  readonly isSplit: boolean
  readonly durationSteps: number
}

/** An operator action. Requests are sent to the member named in the event. */
export type OperatorAction =
  | { readonly kind: 'add'; readonly id: number; readonly mistake?: 'wrong address' | 'wrong member list' }
  | { readonly kind: 'add again' | 'remove' | 'move'; readonly id: number }
  | { readonly kind: 'transfer'; readonly id: number | undefined }
  | {
      readonly kind: 'wrong volume'
      readonly ids: readonly number[]
      readonly isEmpty: boolean
      readonly durationSteps: number
    }
  | { readonly kind: 'drill volume'; readonly id: number; readonly durationSteps: number }
  /** The start scripts then list the right address of member `known` only, or else of every member. */
  | { readonly kind: 'new addresses'; readonly ids: readonly number[]; readonly known: number | undefined }

export type FaultAction =
  | ({ readonly kind: 'propose' } & ClientRequest)
  | { readonly kind: 'read' | 'snapshot' | 'corrupt snapshot' | 'bit rot' | 'divergence' | 'wrong clock' }
  | CrashEvent
  | ElectionEvent
  | { readonly kind: 'restart' | 'isolate'; readonly durationSteps: number }
  | { readonly kind: 'host fault'; readonly fault: HostFault; readonly durationSteps: number }
  | { readonly kind: 'clock'; readonly ticks: number; readonly wallMs: number }
  | { readonly kind: 'link'; readonly fault: LinkFault; readonly durationSteps: number }
  | OperatorAction

/** An action at step `at`. It is skipped if its member does not exist then. */
export type FaultEvent = FaultAction & { readonly at: number; readonly member: number | 'leader' }

/** The ways in which a minority stays broken while the quorum must make progress. */
export const lastingFaults = [
  'down',
  'isolated',
  'unable to send',
  'unable to receive',
  'stuck on a hung disk',
] as const

export interface FaultSchedule {
  readonly seed: number
  /** Number of founding members. */
  readonly members: number
  readonly tuning: {
    readonly protocol: Protocol
    readonly timeoutMs: number
    readonly maxPendingBytes: number
    readonly snapshotAfterBytes: number
    readonly controlRecordAfterEntries: number
    readonly maxRetainedLogBytes: number | undefined
    readonly blockingWrites: boolean | undefined
    readonly pieceBytes: number | undefined
  }
  readonly segmentBytes: number
  readonly maxSkewMs: number
  /** Event loop iterations per step, which sets the speed of the disks relative to the network. */
  readonly turnsPerStep: number
  /** Length of the fault phase. */
  readonly durationSteps: number
  readonly events: readonly FaultEvent[]
  readonly lastingFault: (typeof lastingFaults)[number]
  /** Latency of the quorum's links while the minority stays broken. */
  readonly lastingDelaySteps: number
  /** Whether the operator then tries to remove a healthy member instead of a broken one. */
  readonly removesHealthyMember: boolean
  /** Whether a membership change is disturbed just before the minority breaks. */
  readonly endsWithChange: boolean
  /** The requests that test for progress after the fault phase. */
  readonly probes: Readonly<Record<'settled' | 'degraded' | 'repeated' | 'healed' | 'changed', ClientRequest>>
}

export function formatEvent(event: FaultEvent, noun: 'member' | 'node'): string {
  const who = event.member === 'leader' ? 'the leader' : `${noun} ${event.member}`
  switch (event.kind) {
    case 'propose':
      return `${who} proposes ${formatRequest(event)}`
    case 'read':
      return `${who} starts a read`
    case 'snapshot':
      return `${who} takes a snapshot`
    case 'corrupt snapshot':
      return `a bit flips in the newest snapshot of ${who}`
    case 'bit rot':
      return `a bit flips in a file of ${who}`
    case 'divergence':
      return `the checksum of ${who} stops matching the others`
    case 'wrong clock':
      return `the wall clock of ${who} is set a year ahead`
    case 'crash':
      return `${who} ${formatCrash(event)}`
    case 'restart':
      return `${who} shuts down and restarts ${event.durationSteps} steps later`
    case 'isolate':
      return `${who} is isolated for ${event.durationSteps} steps`
    case 'election':
      return `${noun}s ${event.order.join(', ')} ${event.isSplit ? 'are split off and ' : ''}hold an election`
    case 'host fault':
      return `${who} has a ${event.fault} for ${event.durationSteps} steps`
    case 'clock':
      return `${who} runs ${event.ticks} ticks ahead, and its wall clock jumps by ${event.wallMs} ms`
    case 'link':
      return `for ${event.durationSteps} steps, ${formatLinkFault(event.fault)}`
    case 'add':
      return `${who} is asked to add member ${event.id}${event.mistake ? `, which has a ${event.mistake}` : ''}`
    case 'add again':
      return `${who} is asked to add member ${event.id} again, at another address`
    case 'transfer':
      return `${who} is asked to transfer leadership to ${event.id ?? 'any member'}`
    case 'wrong volume':
      return `if all is well, member ${event.ids.join(' and ')} gets an ${event.isEmpty ? 'empty' : 'outdated'} volume for ${event.durationSteps} steps`
    case 'drill volume':
      return `if all is well, copies of all volumes run in a drill, and member ${event.id} then gets its copy for ${event.durationSteps} steps`
    case 'new addresses':
      return `member ${event.ids.join(' and ')} restarts at a new address, and \`members\` is corrected for ${event.known ? `member ${event.known}` : 'all'}`
    case 'move':
    case 'remove':
      return `${who} is asked to ${event.kind} member ${event.id}`
  }
}

export function formatRequest({ number, command, hasKey, abortSteps }: ClientRequest): string {
  const abort = abortSteps === undefined ? '' : ` (aborted after ${abortSteps} steps)`
  const text = inspect(command, { breakLength: Number.POSITIVE_INFINITY, compact: true, maxStringLength: 60 })
  return `command ${number}${hasKey ? ' with a key' : ''}${abort}: ${text}`
}

function formatCrash({ isPowerLost, diskCalls, site, durationSteps }: CrashEvent): string {
  const moment = `${diskCalls > 0 ? ` at disk call ${diskCalls}` : ''}${site ? ` after ${site}` : ''}`
  return `${isPowerLost ? 'loses power' : 'is killed'}${moment} and restarts ${durationSteps} steps later`
}

function formatLinkFault({ from, to, kind, every = 1, delaySteps }: LinkFault): string {
  const affected = every === 1 ? 'every message' : `one message in ${every}`
  const effect = {
    drop: 'dropped',
    duplicate: `repeated after ${delaySteps} steps`,
    delay: `delayed by ${delaySteps} steps`,
  }
  return `${affected} from ${from ?? 'anyone'} to ${to ?? 'anyone'} is ${effect[kind]}`
}
