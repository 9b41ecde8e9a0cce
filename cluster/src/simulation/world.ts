/** The state that all parts of one run of members share. */

import type { Environment, Host, HostProcess } from 'holdfast/internal/simulation'
import type { EtcdRaftFactory } from '../engines/index.ts'
import type { MemberStatus } from '../member/member-status.ts'
import type { History } from './history.ts'
import { hasAction, type MemberSchedule } from './member-schedule.ts'
import type { MemberVolume } from './member-volume.ts'
import type { Application } from './tested-machine.ts'

/** Event counters, which show how much a simulation has covered. */
export interface SimulationReport {
  /** Messages and snapshot chunks delivered. */
  messages: number
  /** Messages whose claims were checked against the sender's disk. */
  claims: number
  /** Distinct commands applied. */
  commands: number
  /** Linearizable reads served. */
  reads: number
  /** Proposals rejected with `OverloadedError`. */
  overloads: number
  /** Power failures and kills. */
  crashes: number
  /** The crashes that interrupted a write, control record, snapshot or install. */
  crashesInWrites: number
  /** Times that a member reopened its store after a disk error, without a restart. */
  reopens: number
  /** Clean shutdowns, including those at the end of each run. */
  shutdowns: number
  /** Snapshots that a member received from another and restored. */
  snapshotInstalls: number
  /** Times that a Paxos voter was too far behind for its engine, and copied the log. Always 0 under Raft. */
  catchUps: number
  /** Times that a member trimmed entries which a member that was down still lacked. */
  trimsPastDeadMember: number
  corruptedSnapshots: number
  /** Bits flipped in any file of a member. */
  flippedBits: number
  /** Times that a member replaced damaged data with a peer's snapshot. */
  repairs: number
  /** Times that a member could not repair itself, so that the operator had to restore its files. */
  manualRepairs: number
  /** Times that a member's checksum was made to differ. */
  divergences: number
  failedSnapshots: number
  /** Acknowledged additions, removals and changes of address. */
  membershipChanges: number
  operatorMistakes: number
  /** Elections won. */
  elections: number
  /** Times that a running leader became a follower. */
  stepDowns: number
  /** Runs in which a quorum made progress while the other members stayed broken. */
  livenessChecks: number
}

export function emptyReport(): SimulationReport {
  return {
    messages: 0,
    claims: 0,
    commands: 0,
    reads: 0,
    overloads: 0,
    crashes: 0,
    crashesInWrites: 0,
    reopens: 0,
    shutdowns: 0,
    snapshotInstalls: 0,
    catchUps: 0,
    trimsPastDeadMember: 0,
    corruptedSnapshots: 0,
    flippedBits: 0,
    repairs: 0,
    manualRepairs: 0,
    divergences: 0,
    failedSnapshots: 0,
    membershipChanges: 0,
    operatorMistakes: 0,
    elections: 0,
    stepDowns: 0,
    livenessChecks: 0,
  }
}

/** A member's host, as the monitors and the state machine that run on it see it. */
export interface MonitoredHost
  extends Host<World, HostProcess & { readonly machine: { readonly disk?: unknown } | undefined }> {
  volume: MemberVolume
  readonly status: MemberStatus | undefined
  isStateRepairable: boolean
  lastIndex: number
  machineDelay(): Promise<void> | undefined
  restoreDelay(): Promise<void> | undefined
}

export interface World<H = MonitoredHost> extends Environment<H> {
  readonly schedule: MemberSchedule
  readonly application: Application
  /** Raft engine factories by member id. */
  readonly engines: Map<number, EtcdRaftFactory>
  readonly history: History
  /** The entries that some member has durably stored as committed, by index. */
  readonly decided: Map<number, Uint8Array>
  readonly report: SimulationReport
}

/** Returns whether the others outvote any one member throughout the run. */
export function hasStableMajority({ schedule }: World): boolean {
  const { members, endsWithChange, removesHealthyMember } = schedule
  const isChanged = endsWithChange || removesHealthyMember || hasAction(schedule, ['remove'])
  return members >= 3 && !isChanged
}
