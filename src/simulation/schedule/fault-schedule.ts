/**
 * Fault schedules: the settings, faults and client operations of one run. A schedule is plain data that is
 * generated before the run starts, so that it can be printed and shrunk.
 */
import { inspect } from 'node:util'
import type { LinkFault } from '../network/index.ts'

/** Failpoints that start the countdown to a crash, because a random moment rarely falls into these phases. */
export interface CrashSites {
  readonly all: readonly string[]
  /** The two of them that mark the middle and the end of a snapshot's installation. */
  readonly install: readonly [middle: string, end: string]
}

/** A fault that affects a host for a number of steps. The program on the host may know further ones. */
export type HostFault =
  | 'down'
  | 'pause'
  | 'slow disk'
  | 'hung disk'
  | 'hung log'
  | 'full disk'
  | 'failing disk'
  | 'replay of old messages'
  | (string & {})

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
  /** A node that campaigns at the same time. */
  readonly rival: number | undefined
  /** Whether that majority is cut off from the others, until `durationSteps` after the election. */
  readonly isSplit: boolean
  readonly durationSteps: number
  /** If set, the nodes get this long to time out by themselves. Otherwise, their clocks run ahead. */
  readonly waitSteps?: number
}

export interface LinkEvent {
  readonly kind: 'link'
  readonly fault: LinkFault
  /** The end of the link that is the event's node, in place of the one in `fault`. */
  readonly end?: 'from' | 'to'
  readonly durationSteps: number
}

/** `Own` is an action that only the program on the hosts understands. */
export type FaultAction<Own = never> =
  | ({ readonly kind: 'propose' } & ClientRequest)
  | { readonly kind: 'read' | 'snapshot' }
  | CrashEvent
  | ElectionEvent
  | { readonly kind: 'restart' | 'isolate'; readonly durationSteps: number }
  | { readonly kind: 'host fault'; readonly fault: HostFault; readonly durationSteps: number }
  | { readonly kind: 'clock'; readonly ticks: number; readonly wallMs: number }
  | LinkEvent
  | { readonly kind: 'own'; readonly action: Own }

/** An action at step `at`. It is skipped if its node does not exist then. */
export type FaultEvent<Own = unknown> = FaultAction<Own> & {
  readonly at: number
  readonly member: number | 'leader'
  /** Whether the action is also skipped if its node leads. */
  readonly sparesLeader?: boolean
}

/** The ways in which a minority stays broken while the quorum must make progress. */
export const lastingFaults = [
  'down',
  'isolated',
  'unable to send',
  'unable to receive',
  'stuck on a hung disk',
] as const

export interface FaultSchedule<Own = unknown> {
  readonly seed: number
  /** Number of founding nodes. */
  readonly members: number
  readonly segmentBytes: number
  readonly maxSkewMs: number
  /** Event loop iterations per step, which sets the speed of the disks relative to the network. */
  readonly turnsPerStep: number
  /** Length of the fault phase. */
  readonly durationSteps: number
  readonly events: readonly FaultEvent<Own>[]
  readonly lastingFault: (typeof lastingFaults)[number]
  /** Latency of the quorum's links while the minority stays broken. */
  readonly lastingDelaySteps: number
}

export function formatEvent<Own>(
  event: FaultEvent<Own>,
  noun: string,
  formatOwn: (action: Own, who: string) => string = String,
): string {
  const who = event.member === 'leader' ? 'the leader' : `${noun} ${event.member}`
  switch (event.kind) {
    case 'propose':
      return `${who} proposes ${formatRequest(event)}`
    case 'read':
      return `${who} starts a read`
    case 'snapshot':
      return `${who} takes a snapshot`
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
    case 'own':
      return formatOwn(event.action, who)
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
