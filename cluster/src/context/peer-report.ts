/**
 * The periodic message with which members identify themselves and report their health.
 *
 * It is JSON, and unknown fields are ignored, so that a later release can extend it.
 */

import type { Protocol } from 'holdfast/internal'
import { privateSlab } from 'holdfast/internal'
import type { StateChecksum } from '../replica/index.ts'
import type { Clock } from './member-tuning.ts'

/** The newest and oldest versions of the member protocol that this release supports. */
export const reportVersions = { version: 3, minVersion: 3 } as const

/** One run of a member, from a start to the next stop. */
export interface MemberRun {
  readonly storageId: number
  /** The number of times that the store has been opened. */
  readonly starts: number
  /** Random ids of the most recent runs, beginning with this one. */
  readonly runIds: readonly number[]
  /** The last log index at the start of each of those runs. */
  readonly startIndexes: readonly number[]
  /** The stored term at the start. */
  readonly startTerm: number
}

/** The latest state of a peer that this member has observed. */
export interface PeerRecord {
  readonly storageId: number
  readonly starts: number
  readonly runId: number
  readonly applied: number
  /** The peer acknowledged the log up to `ackedIndex` in `ackedTerm`. */
  readonly ackedTerm: number
  readonly ackedIndex: number
}

export interface PeerHealth {
  readonly applied: number
  readonly appliedTerm: number
  /** False while the sender is stalled, closing or being repaired. */
  readonly isAvailable: boolean
  readonly isRepairing: boolean
  readonly checksums: readonly StateChecksum[]
}

export interface PeerReport extends MemberRun, PeerHealth {
  readonly version: number
  readonly minVersion: number
  readonly protocol: Protocol
  readonly clock: Clock
  /** The sender's Unix time in milliseconds. */
  readonly wallTime: number
  /** Absent until the sender has founded or joined a cluster. */
  readonly clusterId: string | undefined
  /** During bootstrap: the sender's list of founders, and the cluster id that it has durably proposed. */
  readonly founders: string | undefined
  readonly proposedId: string | undefined
  readonly membershipIndex: number
  /** The addresses at which the sender reaches its admitted peers, by id. */
  readonly addresses: Readonly<Record<number, string>>
  /** A counter that the recipient returns as `pong`, which proves that the link works in both directions. */
  readonly ping: number
  /** The last `ping` received from the recipient, or 0 if the sender has not admitted its run. */
  readonly pong: number
  readonly wantsReply: boolean
  /** The recipient's status in the sender's membership. */
  readonly standing: 'voter' | 'learner' | 'removed' | 'unknown'
  /** The sender's record of the recipient. */
  readonly record: PeerRecord | undefined
}

const maxReportBytes = 16 * 1024
const reportCounts = [
  'version',
  'minVersion',
  'storageId',
  'starts',
  'startTerm',
  'membershipIndex',
  'applied',
  'appliedTerm',
  'ping',
  'pong',
]
const recordCounts = ['storageId', 'starts', 'runId', 'applied', 'ackedTerm', 'ackedIndex']

export function encodePeerReport(report: PeerReport): Uint8Array {
  return privateSlab.encode(JSON.stringify(report))
}

/** Returns `undefined` if the report is malformed, or its sender has no protocol version in common. */
export function decodePeerReport(bytes: Buffer): PeerReport | undefined {
  try {
    const parsed = JSON.parse(bytes.toString('utf8', 0, maxReportBytes))
    const counts = [
      ...reportCounts.map((name) => parsed[name]),
      ...(parsed.record === undefined ? [] : recordCounts.map((name) => parsed.record[name])),
      ...parsed.runIds,
      parsed.runIds[0],
      ...parsed.startIndexes,
      ...parsed.checksums.map(({ index }: StateChecksum) => index),
    ]
    const isValid =
      counts.every((count) => Number.isSafeInteger(count) && count >= 0) &&
      parsed.startIndexes.length === parsed.runIds.length &&
      Number.isFinite(parsed.wallTime) &&
      [parsed.protocol, parsed.clock, ...Object.values(parsed.addresses)].every(
        (text) => typeof text === 'string',
      ) &&
      [parsed.clusterId, parsed.founders, parsed.proposedId].every((text = '') => typeof text === 'string')
    const { version, minVersion } = reportVersions
    return isValid && parsed.minVersion <= version && parsed.version >= minVersion ? parsed : undefined
  } catch {
    return undefined
  }
}
