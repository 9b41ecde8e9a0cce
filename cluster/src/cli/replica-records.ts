/** Interprets the entries, metadata and control records that a `Replica` stores in a Raft or Paxos log. */

import {
  type ControlRecord,
  controlRecordKey,
  decodeCompaction,
  decodeControlRecord,
  decodeEnvelope,
  replicaCompactionKey,
  replicaStoreIdKey,
} from '../../state/replica/index.ts'
import type { LogView } from '../../storage/log/index.ts'
import { readOwner } from '../cluster/store-owner.ts'
import { type Decoder, decodeCbor } from '../decoder.ts'
import type { Item, ReportFields } from './store.ts'
import { readMeta } from './store.ts'

export interface ReplicaRecords {
  /** The ID by which an on-disk machine recognizes this log. */
  readonly storeId: string | undefined
  /** The log's control record. Only on-disk machines have one. */
  readonly controlRecord: (ControlRecord & { readonly bytes: Uint8Array }) | undefined
  readonly compactionIndex: number | undefined
  /** The encoding of a membership and its changes is the engine's, and known only for the bundled cluster. */
  readonly membershipDecoder: Decoder | undefined
}

/** Returns `undefined` if no replica has opened the log. */
export function readReplicaRecords(view: LogView): ReplicaRecords | undefined {
  if (!view.metaKeys().includes(replicaStoreIdKey)) return undefined
  return {
    storeId: readMeta(view, replicaStoreIdKey, (bytes) => Buffer.from(bytes).toString()),
    controlRecord: readMeta(view, controlRecordKey, (bytes) => ({
      ...decodeControlRecord(bytes, view.name),
      bytes,
    })),
    compactionIndex: readMeta(view, replicaCompactionKey, decodeCompaction)?.index,
    membershipDecoder: readOwner(view) && decodeCbor,
  }
}

export function summarizeReplica({
  storeId,
  controlRecord,
  compactionIndex,
  membershipDecoder,
}: ReplicaRecords): ReportFields {
  const membership = controlRecord?.membership
  return {
    storeId,
    controlRecord: controlRecord && summarizeControl(controlRecord),
    ...(membership && {
      controlRecordMembers: { index: membership.index, data: membership.bytes, decoder: membershipDecoder },
    }),
    lastCompaction: compactionIndex,
  }
}

export function summarizeControl({ position, clusterId, sessions }: ControlRecord): ReportFields {
  return { ...position, cluster: clusterId || undefined, sessions: sessions.sessions.size }
}

/**
 * Decodes a replica's entry. An engine's own entries are empty, and a barrier has no proposals.
 *
 * @throws {CorruptionError} If the entry is malformed.
 * @throws {FormatVersionError} If a newer version of Holdfast wrote it.
 */
export function decodeReplicaEntry(
  data: Uint8Array,
  log: string,
  index: number,
  { membershipDecoder }: ReplicaRecords,
): Item {
  if (data.length === 0) return { kind: 'noop' }
  const { isConfig, time, agreedVersion, member, session, sequence, proposals, minRevision } = decodeEnvelope(
    data,
    log,
    index,
  )
  if (minRevision !== undefined) return { kind: 'revision jump', minRevision }
  const header = { time, upgradeTo: agreedVersion || undefined, member, batch: `${session}-${sequence}` }
  if (isConfig) return { kind: 'config', ...header, data: proposals[0]?.payload, decoder: membershipDecoder }
  if (proposals.length === 0) return { kind: 'barrier', ...header }
  const parts = proposals.map(({ key, payload }, proposal) => ({
    proposal,
    keyDigest: key && Buffer.from(key, 'latin1').toString('hex'),
    data: payload,
  }))
  return { kind: 'command', ...header, parts }
}
