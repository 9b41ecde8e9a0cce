/**
 * The replicated state that the replica owns: position, membership, sessions and idempotency keys.
 *
 * It depends only on entry envelopes and never on the machine's results. Recovery can therefore rebuild it
 * from a stored record and the log, and machines do not have to store it.
 */

import assert from 'node:assert/strict'
import { createCborCodec, FormatVersionError } from 'holdfast'
import { checkSynchronous, copyBytes, minRevisionJump, privateSlab } from 'holdfast/internal'
import type { Position } from 'holdfast/state-machine'
import { decodeEnvelope, type Envelope } from './envelope.ts'
import { KeyWindow } from './idempotency.ts'
import type { ReplicaEntry } from './replica-log.ts'
import { classifyEntry, type EntryStatus, recordEntry, type SessionTable } from './sessions.ts'

/** A cluster membership in the engine's encoding. */
export interface ReplicaMembership {
  /** Index of the entry from which it applies. */
  readonly index: number
  readonly bytes: Uint8Array
}

/** Deterministically applies a committed membership change. Returns `undefined` to reject it. */
export type MembershipReducer = (
  current: Uint8Array | undefined,
  change: Uint8Array,
  index: number,
) => Uint8Array | undefined

/** The stored form of the control state, kept in each snapshot and, for an on-disk machine, in the log. */
export interface ControlRecord {
  readonly clusterId: string
  readonly position: Position
  readonly membership: ReplicaMembership | undefined
  readonly sessions: SessionTable
  readonly keys: Uint8Array
  /** Total size of all entries up to `position`, which schedules compaction across restarts. */
  readonly logBytes: number
  /** The machine version of a snapshot's data, if it is not the one in force. See `withMinVersion`. */
  readonly dataVersion?: number
}

/** The effect of one entry. */
export interface EntryEffect {
  readonly envelope: Envelope
  readonly status: EntryStatus
  /** The position after the entry. */
  readonly position: Position
  /** For each command of a new entry: its revision, or 0 if its idempotency key was used before. */
  readonly revisions: readonly number[]
  /** The new membership, if the entry changed it. */
  readonly membership: ReplicaMembership | undefined
}

export interface ControlSettings {
  readonly name: string
  readonly clusterId: string
  readonly initialMembership: ReplicaMembership | undefined
  readonly reduceMembership: MembershipReducer
}

const recordVersion = 1
const recordCodec = createCborCodec<ControlRecord>()

/** Approximate framing cost of a log entry, so that empty entries also lead to compaction. */
const framingBytes = 64

/** The log metadata key of an on-disk machine's latest control record. */
export const controlRecordKey = 'holdfast.replica.control'

/** @throws {FormatVersionError} If another version of Holdfast wrote the record. */
export function decodeControlRecord(bytes: Uint8Array, log: string): ControlRecord {
  if (bytes[0] !== recordVersion)
    throw new FormatVersionError(log, bytes[0] ?? 0, recordVersion, 'a control record')
  return recordCodec.decode(bytes.subarray(1))
}

export class ControlState {
  readonly sessions: SessionTable
  readonly #keys: KeyWindow
  readonly #settings: ControlSettings
  #position: Position
  #membership: ReplicaMembership | undefined
  #logBytes: number

  /** Takes ownership of `record`. Without one, starts before the first entry. */
  constructor(settings: ControlSettings, record?: ControlRecord) {
    const { initialMembership: initial } = settings
    this.#settings = settings
    this.#position = record?.position ?? { index: 0, term: 0, time: 0, revision: 0, version: 1 }
    this.#membership =
      initial && initial.index > (record?.membership?.index ?? -1) ? initial : record?.membership
    this.sessions = record?.sessions ?? { sessions: new Map(), evictedThrough: 0 }
    this.#keys = new KeyWindow(record?.keys ?? new Uint8Array())
    this.#logBytes = record?.logBytes ?? 0
  }

  get position(): Position {
    return this.#position
  }

  get membership(): ReplicaMembership | undefined {
    return this.#membership
  }

  get logBytes(): number {
    return this.#logBytes
  }

  /** Advances past the next entry. Returns `undefined` for an engine's own empty entry. */
  advance({ index, term, data }: ReplicaEntry): EntryEffect | undefined {
    assert.equal(index, this.#position.index + 1, 'entries must be applied in order')
    let { time, revision, version } = this.#position
    this.#logBytes += data.length + framingBytes
    if (data.length === 0) {
      this.#position = { index, term, time, revision, version }
      return undefined
    }
    const envelope = decodeEnvelope(data, this.#settings.name, index)
    const status = classifyEntry(this.sessions, envelope)
    time = Math.max(time, envelope.time)
    // Until the first command there is no history to preserve, so the cluster can start at `minVersion`.
    version = Math.max(version, envelope.agreedVersion, revision === 0 ? envelope.minVersion : 0)
    if (envelope.minRevision !== undefined) {
      revision = Math.max(revision + minRevisionJump, envelope.minRevision)
      this.#position = { index, term, time, revision, version }
      return { envelope, status: 'new', position: this.#position, revisions: [], membership: undefined }
    }
    const revisions: number[] = []
    let membership: ReplicaMembership | undefined
    if (status === 'new') {
      recordEntry(this.sessions, envelope, index)
      for (const { key, payload } of envelope.proposals) {
        if (envelope.isConfig) membership = this.#changeMembership(payload, index)
        else revisions.push(key === undefined || this.#keys.add(key) ? ++revision : 0)
      }
    }
    this.#position = { index, term, time, revision, version }
    return { envelope, status, position: this.#position, revisions, membership }
  }

  encode(dataVersion: number = this.#position.version): Uint8Array {
    const { position, membership, sessions, logBytes } = this
    const { clusterId } = this.#settings
    const keys = this.#keys.encode()
    const record = {
      clusterId,
      position,
      membership,
      sessions,
      keys,
      logBytes,
      ...(dataVersion !== position.version && { dataVersion }),
    }
    return privateSlab.concat([Uint8Array.of(recordVersion), recordCodec.encode(record)])
  }

  #changeMembership(change: Uint8Array, index: number): ReplicaMembership | undefined {
    // After a restore from backup, the log still contains the old cluster's changes.
    if (index <= (this.#membership?.index ?? 0)) return undefined
    const bytes = this.#settings.reduceMembership(this.#membership?.bytes, new Uint8Array(change), index)
    if (checkSynchronous('reduceMembership', bytes) === undefined) return undefined
    this.#membership = { index, bytes: copyBytes('reduceMembership()', bytes, 'a Uint8Array or undefined') }
    return this.#membership
  }
}
