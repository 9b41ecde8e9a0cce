/** Interprets the entries, metadata and control records that a `Replica` stores in a Raft or Paxos log. */
import type { LogView } from '../../log/index.ts'
import {
  type ControlRecord,
  decodeCompaction,
  decodeControlRecord,
  decodeEnvelope,
  replicaCheckpointKey,
  replicaCompactionKey,
  replicaStoreIdKey,
} from '../../replica/internal.ts'
import type { CutRequest } from './engines.ts'
import { readMeta } from './read-meta.ts'
import type { Item, ReportFields } from './store.ts'

export interface ReplicaRecords {
  /** The ID by which an on-disk machine recognizes this log. */
  readonly storeId: string | undefined
  /** The control record of the last checkpoint. Only on-disk machines have one. */
  readonly checkpoint: (ControlRecord & { readonly bytes: Uint8Array }) | undefined
  readonly compactionIndex: number | undefined
}

export const replicaPrefix = 'replica.'

/** Returns `undefined` if no replica has opened the log. */
export function readReplicaRecords(view: LogView): ReplicaRecords | undefined {
  if (!view.metaKeys().some((key) => key.startsWith(replicaPrefix))) return undefined
  return {
    storeId: readMeta(view, replicaStoreIdKey, (bytes) => Buffer.from(bytes).toString()),
    checkpoint: readMeta(view, replicaCheckpointKey, (bytes) => ({
      ...decodeControlRecord(bytes, view.name),
      bytes,
    })),
    compactionIndex: readMeta(view, replicaCompactionKey, decodeCompaction)?.index,
  }
}

export function summarizeReplica({ storeId, checkpoint, compactionIndex }: ReplicaRecords): ReportFields {
  const membership = checkpoint?.membership
  return {
    storeId,
    checkpoint: checkpoint && summarizeControl(checkpoint),
    ...(membership && { checkpointMembers: { index: membership.index, data: membership.bytes } }),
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
export function decodeReplicaEntry(data: Uint8Array, log: string, index: number): Item {
  if (data.length === 0) return { kind: 'noop' }
  const { isConfig, time, agreedVersion, member, session, sequence, proposals, minRevision } = decodeEnvelope(
    data,
    log,
    index,
  )
  if (minRevision !== undefined) return { kind: 'revision jump', minRevision }
  const header = { time, upgradeTo: agreedVersion || undefined, member, batch: `${session}-${sequence}` }
  if (isConfig) return { kind: 'config', ...header, data: proposals[0]?.payload }
  if (proposals.length === 0) return { kind: 'barrier', ...header }
  const parts = proposals.map(({ key, payload }, proposal) => ({
    proposal,
    keyDigest: key && Buffer.from(key, 'latin1').toString('hex'),
    data: payload,
  }))
  return { kind: 'command', ...header, parts }
}

/**
 * Returns the metadata changes for a log that is cut after `lastIndex`. A later record must not survive,
 * because recovery would accept it once different entries had reached its index.
 */
export function cutReplicaRecords(
  { checkpoint, compactionIndex = 0 }: Partial<ReplicaRecords>,
  lastIndex: number,
  { checkpoint: newCheckpoint, storeId }: Partial<CutRequest>,
): Map<string, Uint8Array | undefined> {
  const meta = new Map<string, Uint8Array | undefined>()
  if (newCheckpoint || (checkpoint?.position.index ?? 0) > lastIndex)
    meta.set(replicaCheckpointKey, newCheckpoint)
  if (compactionIndex > lastIndex) meta.set(replicaCompactionKey, undefined)
  if (storeId) meta.set(replicaStoreIdKey, Buffer.from(storeId))
  return meta
}
