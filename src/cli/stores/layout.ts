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

/**
 * What is missing to give a verdict on a store without a log:
 * - `log`: the log of its node.
 * - `state`: the state of a log. This one lies beside the log's snapshots, but has not recorded its ID.
 * - `owner`: any group that uses it. It may be a copy, or belong to a removed log.
 */
type Lack = 'log' | 'state' | 'owner'

export interface Layout {
  /** The stores that belong to each log that has any. */
  readonly parts: ReadonlyMap<StoreLocation, { readonly state?: OpenStore; readonly snapshots?: OpenStore }>
  readonly orphans: ReadonlyMap<StoreLocation, Lack>
}

/** @throws {CliUsageError} If a store cannot be part of any node. A single store may be anywhere. */
export function findLayout(stores: readonly OpenStore[]): Layout {
  const logs = stores.filter(({ location }) => location.role === 'log')
  const byDirectory = indexBy(logs, ({ location }) => [location.relativePath, location.groupPath])
  const byId = indexBy(logs, ({ location, store }) =>
    location.log !== undefined && store instanceof LogOnDisk ? [store.view.id] : [],
  )
  const ownersByPlace = ({ location: { role, relativePath } }: OpenStore): StoreLocation[] =>
    (basename(relativePath) === role && byDirectory.get(dirname(relativePath))) || []
  // A store that has been renamed among the directories of the groups is not one that the application has placed.
  const ownersById = ({ location, store }: OpenStore): StoreLocation[] =>
    (store.logIds ?? [])
      .flatMap((id) => byId.get(id) ?? [])
      .filter(
        ({ groupPath }) =>
          groupPath === undefined || !location.relativePath.startsWith(dirname(groupPath) + sep),
      )

  const parts = new Map<StoreLocation, { state?: OpenStore; snapshots?: OpenStore }>()
  const unowned = new Set(stores.filter(({ location }) => location.role !== 'log'))
  for (const ownersOf of [ownersByPlace, ownersById])
    for (const part of unowned) {
      const [owner, another] = ownersOf(part)
      if (owner === undefined || another !== undefined) continue
      const found = parts.get(owner) ?? {}
      if (part.location.role in found) continue
      parts.set(owner, { ...found, [part.location.role]: part })
      unowned.delete(part)
    }

  const orphans = new Map<StoreLocation, Lack>()
  // The remaining stores may belong to logs that cannot be read, which is reported instead.
  if (logs.some(({ location }) => location.hidesLogs)) return { parts, orphans }
  const homes = new Set(
    Array.from(parts.values(), ({ snapshots }) => snapshots && dirname(snapshots.location.relativePath)),
  )
  for (const part of unowned) {
    const { location } = part
    if (location.relativePath === '.' && stores.length === 1) continue
    const owners = ownersByPlace(part).length
    if (owners > 1) throw layoutError(location, `could belong to any of ${owners} logs`)
    const isBesideSnapshots = location.role === 'state' && homes.has(dirname(location.relativePath))
    if (isLogLost(location, logs)) orphans.set(location, isBesideSnapshots ? 'state' : 'log')
    // One stray directory must not keep hundreds of groups from being checked.
    else if (byId.size > 0) orphans.set(location, 'owner')
    else throw layoutError(location, 'is not part of a node')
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
      'Move the store, or link it into place',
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
