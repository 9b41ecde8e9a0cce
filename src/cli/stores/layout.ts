/**
 * Decides to which log each state and each snapshot store belongs.
 *
 * A store that is where `open` or `openShared` looks for it belongs to that log, whatever it has recorded. For a
 * named log, the application may also have chosen a directory, so such a store is found by the log ID in it.
 */
import { basename, dirname, sep } from 'node:path'
import { CliUsageError } from '../errors.ts'
import type { StoreLocation } from './find-stores.ts'
import { LogOnDisk } from './log-store.ts'
import type { Store } from './store.ts'

export interface OpenStore {
  readonly location: StoreLocation
  readonly store: Store
}

export interface Layout {
  /** The stores that belong to each log that has any. */
  readonly parts: ReadonlyMap<StoreLocation, { readonly state?: OpenStore; readonly snapshots?: OpenStore }>
  /**
   * The stores without a log, and what is missing to give a verdict. That is the `state` of a log if a state lies
   * beside the log's snapshots, but has not recorded its ID.
   */
  readonly orphans: ReadonlyMap<StoreLocation, 'log' | 'state'>
}

/** @throws {CliUsageError} If a store cannot be part of any node. A single store may be anywhere. */
export function findLayout(stores: readonly OpenStore[]): Layout {
  const logs = stores.filter(({ location }) => location.role === 'log')
  const byDirectory = indexBy(logs, ({ location }) => [location.relativePath, location.groupPath])
  const byId = indexBy(logs, ({ location, store }) =>
    location.log !== undefined && store instanceof LogOnDisk ? [store.view.id] : [],
  )
  const parts = new Map<StoreLocation, { state?: OpenStore; snapshots?: OpenStore }>()
  const unowned = new Map<OpenStore, readonly StoreLocation[]>()
  for (const part of stores) {
    const { role, relativePath } = part.location
    if (role === 'log' || (relativePath === '.' && stores.length === 1)) continue
    const placed = (basename(relativePath) === role && byDirectory.get(dirname(relativePath))) || []
    const recorded = (part.store.logIds ?? []).flatMap((id) => byId.get(id) ?? [])
    const owners = placed.length === 1 || recorded.length === 0 ? placed : recorded
    const [owner] = owners
    if (owner === undefined || owners.length > 1) {
      unowned.set(part, owners)
      continue
    }
    const found = parts.get(owner) ?? {}
    const other = found[role]?.location.directory
    if (other !== undefined) throw layoutError(part.location, `belongs to the same log as ${other}`)
    parts.set(owner, { ...found, [role]: part })
  }

  const orphans = new Map<StoreLocation, 'log' | 'state'>()
  // The remaining stores may belong to logs that cannot be read, which is reported instead.
  if (logs.some(({ location }) => location.hidesLogs)) return { parts, orphans }
  const homes = new Set(
    Array.from(parts.values(), ({ snapshots }) => snapshots && dirname(snapshots.location.relativePath)),
  )
  for (const [{ location, store }, owners] of unowned) {
    // Corruption may have destroyed the ID, and must be reported as corruption.
    if (store.openErrors.length > 0) continue
    if (owners.length > 1) throw layoutError(location, `could belong to any of ${owners.length} logs`)
    if (!isLogLost(location, logs)) throw layoutError(location, 'is not part of a node')
    const isBesideSnapshots = location.role === 'state' && homes.has(dirname(location.relativePath))
    orphans.set(location, isBesideSnapshots ? 'state' : 'log')
  }
  return { parts, orphans }
}

/** A node directory without any log has lost it. That is not a layout error, and the other stores can still be checked. */
function isLogLost({ relativePath, role }: StoreLocation, logs: readonly OpenStore[]): boolean {
  const parent = dirname(relativePath)
  const isInside = ({ location }: OpenStore) =>
    parent === '.' || `${location.relativePath}${sep}`.startsWith(`${parent}${sep}`)
  return basename(relativePath) === role && !logs.some(isInside)
}

function layoutError({ directory, role }: StoreLocation, problem: string): CliUsageError {
  return new CliUsageError(
    `The ${role === 'state' ? 'state machine' : 'snapshot store'} in ${directory} ${problem}. ` +
      'A node keeps its log in DIR, its snapshots in DIR/snapshots and its state machine in DIR/state. ' +
      'Move the store, or link it into place. If it is a copy, or its log was removed, move it out of this directory',
  )
}

function indexBy(
  logs: readonly OpenStore[],
  keysOf: (log: OpenStore) => (string | undefined)[],
): Map<string, StoreLocation[]> {
  const index = new Map<string, StoreLocation[]>()
  for (const log of logs)
    for (const key of keysOf(log)) {
      if (key === undefined) continue
      const locations = index.get(key) ?? []
      locations.push(log.location)
      index.set(key, locations)
    }
  return index
}
