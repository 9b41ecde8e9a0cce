/** Interprets the entries, metadata and control records that a `Replica` stores in a Raft or Paxos log. */

import type { LogView } from 'holdfast'
import type { Decoder, EngineRecords, Item, ReportFields, StoredNode } from 'holdfast/cli'
import { planRecovery } from 'holdfast/internal'
import { decodeCbor, readMeta } from 'holdfast/internal/cli'
import {
  type ControlRecord,
  controlRecordKey,
  decodeCompaction,
  decodeControlRecord,
  decodeEnvelope,
  replayControlState,
  replicaCompactionKey,
  replicaStoreIdKey,
} from '../replica/index.ts'
import { readOwner } from './store-owner.ts'

interface ReplicaRecords {
  /** The ID by which an on-disk machine recognizes this log. */
  readonly storeId: string | undefined
  /** The log's control record. Only on-disk machines have one. */
  readonly controlRecord: (ControlRecord & { readonly bytes: Uint8Array }) | undefined
  readonly compactionIndex: number | undefined
  /** The encoding of a membership and its changes is the engine's, and known only for a member. */
  readonly membershipDecoder: Decoder | undefined
}

/** Returns `undefined` if no replica has opened the log. */
export function readReplicaRecords(view: LogView): EngineRecords | undefined {
  if (!view.metaKeys().includes(replicaStoreIdKey)) return undefined
  const records: ReplicaRecords = {
    storeId: readMeta(view, replicaStoreIdKey, (bytes) => Buffer.from(bytes).toString()),
    controlRecord: readMeta(view, controlRecordKey, (bytes) => ({
      ...decodeControlRecord(bytes, view.name),
      bytes,
    })),
    compactionIndex: readMeta(view, replicaCompactionKey, decodeCompaction)?.index,
    membershipDecoder: readOwner(view) && decodeCbor,
  }
  return {
    keyPrefix: 'holdfast.replica.',
    summary: () => summarizeReplica(records),
    decodeEntry: (data, index) => decodeReplicaEntry(data, view.name, index, records),
    recovery: {
      storeId: records.storeId,
      minStateIndex: records.controlRecord?.position.index,
      assertRecovers: (node) => assertRecovers(node, records),
    },
  }
}

function assertRecovers(
  { log: view, state, snapshots: candidates, readEntry }: StoredNode,
  { controlRecord }: ReplicaRecords,
): void {
  const plan = planRecovery(
    { kind: 'engine', view, controlRecord: controlRecord?.position },
    { candidates },
    state,
  )
  if (plan.kind === 'restore' || state === undefined) return
  // Only the position matters here, so membership changes are ignored.
  const settings = {
    name: view.name,
    clusterId: '',
    initialMembership: undefined,
    reduceMembership: () => undefined,
  }
  replayControlState(settings, {
    log: view,
    // Decode a copy, because the replay changes the record.
    controlRecord: controlRecord && decodeControlRecord(controlRecord.bytes, view.name),
    snapshot: plan.snapshot,
    stored: state,
    entries: (index) => [readEntry(index)],
  })
}

function summarizeReplica({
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
function decodeReplicaEntry(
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
