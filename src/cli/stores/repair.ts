/** Plans how to truncate a corrupt log so that its node can start again. */
import { type ControlRecord, ControlState, decodeControlRecord } from '../../state/replica/index.ts'
import type { CutRequest, LogPositions } from './engines.ts'
import { scanEntries } from './entries.ts'
import type { Gap } from './log-store.ts'
import { assertOwnState, coveredPosition, type NodeStores, usableRange } from './nodes.ts'
import { type InspectedState, isIntegrityError } from './store.ts'

interface RepairPlan {
  readonly request: CutRequest
  /** Descriptions of anything lost apart from the entries outside the range. */
  readonly lost: readonly string[]
}

/**
 * Chooses the usable range of the log. A replica resumes from its on-disk state only with a control record
 * between the start of that range and the state, so one is rebuilt if none is left.
 */
export function planRepair(node: NodeStores, gaps: readonly Gap[]): RepairPlan {
  const { replica, positions } = node.log.engine
  const { state } = node
  if (replica?.storeId) assertOwnState(node.log, state)
  const request = {
    ...usableRange(node, gaps),
    minCommitted: coveredPosition(node)?.index,
    storeId: state?.storeId,
  }
  if (!positions || !state || !(replica || state.storeId)) return { request, lost: [] }
  const boundary = (request.base ?? positions.purgeBoundary).index
  const [record] = node.snapshots
    .flatMap(({ control }) => (control ? [decodeControlRecord(control, positions.name)] : []))
    .concat(replica?.controlRecord ? [decodeControlRecord(replica.controlRecord.bytes, positions.name)] : [])
    .filter(({ position }) => position.index <= state.index)
    .sort((a, b) => b.position.index - a.position.index)
  const recordIndex = record?.position.index ?? 0
  if (state.index < boundary || recordIndex >= boundary) return { request, lost: [] }
  const { controlRecord, isExact } = rebuildControlRecord(node, positions, state, record)
  const loss =
    `the state includes entries ${recordIndex + 1} to ${state.index}, but some of their idempotency keys, ` +
    'upgrades and membership changes may be lost, so a retried command can be applied again'
  return { request: { ...request, controlRecord }, lost: isExact ? [] : [loss] }
}

/** Replays the readable entries after `record`, and takes the position from the state. */
function rebuildControlRecord(
  { log: { view, engine } }: NodeStores,
  { name, indexAfter, toEntry }: LogPositions,
  state: InspectedState,
  record: ControlRecord | undefined,
): { controlRecord: Uint8Array; isExact: boolean } {
  let isExact = true
  const reduce = (current: Uint8Array | undefined, change: Uint8Array, index: number) => {
    if (engine.owner) return current && engine.owner.reduceMembership(current, change, index)
    // Another engine's reducer is unknown here, so assume the default one.
    isExact = false
    return change
  }
  const control = new ControlState(
    { name, clusterId: record?.clusterId ?? '', initialMembership: undefined, reduceMembership: reduce },
    record,
  )
  const skipTo = (index: number): void => {
    if (index > control.position.index) isExact = false
    control.skipTo({ ...control.position, index })
  }
  for (const found of scanEntries(view, engine, {
    from: indexAfter(control.position),
    to: indexAfter(state),
  })) {
    if (isIntegrityError(found)) continue
    const entry = toEntry(found)
    skipTo(entry.index - 1)
    control.advance(entry)
  }
  skipTo(state.index)
  const { term, time, revision } = state
  control.skipTo({ ...control.position, term, time, revision })
  return { controlRecord: control.encode(), isExact }
}
