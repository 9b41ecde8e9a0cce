import { bestEffort, DirectReads, findOwner, type Path, readLockFile } from '../base/files/index.ts'
import type { DiscardedTail } from '../base/index.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { noProgress, type Progress } from './progress.ts'
import { BadSectors } from './stores/bad-sectors.ts'
import { type Capture, withCapture } from './stores/capture.ts'
import type { FindOptions, StoreLocation } from './stores/find-stores.ts'
import { describeExternalState, findInconsistency, findNodes, needsExternalState } from './stores/nodes.ts'
import { type IntegrityError, isIntegrityError, type ReportFields } from './stores/store.ts'

export interface StoreCheck {
  /** Relative to the verified directory. */
  readonly directory: string
  readonly log?: string | undefined
  readonly kind: string
  readonly unit: string
  /** The number of valid entries, snapshots or keys. */
  readonly items: number
  readonly errors: IntegrityError[]
  /** How far the data of a Raft or Paxos node, or of a backup, reaches. */
  position?: ReportFields | undefined
  /** A torn write that the next recovery will discard. */
  readonly discardedTail?: DiscardedTail | undefined
  /** Properties that could not be checked. */
  readonly warnings: string[]
  /** What is needed to tell that the node can start, but is absent. The result is then inconclusive. */
  missing?: 'log' | 'state' | 'owner' | 'extension' | undefined
}

/** A log that `log` selects is checked with the stores in the directory of its group. A log in LMDB has none. */
export interface VerifyOptions extends FindOptions {
  readonly progress?: Progress | undefined
  /** Accepts a purged log without the state that covers it, because the application keeps that elsewhere. */
  readonly hasExternalState?: boolean | undefined
}

const maxErrorsPerStore = 1000

/** Verifies every store in the directory `root` and their consistency, or has the extension verify the file `root`. */
export async function verifyStores(
  root: Path,
  { progress = noProgress, log, extension, hasExternalState = false }: VerifyOptions = {},
): Promise<StoreCheck[]> {
  const direct = new DirectReads()
  const badSectors = new BadSectors(direct.of(root))
  const { absolute, fileSystem } = badSectors.root
  const file =
    root.stat()?.kind === 'file' ? extension?.verifyFile?.(absolute, fileSystem, progress) : undefined
  const checks: StoreCheck[] = file
    ? [
        {
          directory: '.',
          kind: file.kind,
          unit: 'bytes',
          items: file.bytes,
          errors: [...file.errors],
          position: file.position,
          warnings: [],
        },
      ]
    : await withCapture(badSectors.root, { log, extension }, (capture) =>
        checkStores(capture, progress, { log, hasExternalState }),
      )
  checks[0]?.errors.push(...badSectors.errors())
  const directories = checks.map(({ directory }) => badSectors.root.join(directory))
  checks[0]?.warnings.push(...describeCachedReads(direct, directories, root.absolute))
  return checks
}

/** Returns success only if all data is intact and every node can start. */
export function exitCodeForChecks(checks: readonly StoreCheck[]): ExitCode {
  if (checks.some(({ errors }) => errors.length > 0)) return exitCodes.checkFailed
  return checks.some(({ missing }) => missing) ? exitCodes.inconclusive : exitCodes.success
}

/** Returns a warning about `subject` if `direct` could not read the stores in `directories` from the device. */
export function describeCachedReads(
  direct: DirectReads,
  directories: readonly Path[],
  subject: string,
): string[] {
  // An LMDB view copies its data file without going through `direct`. Read the lock file instead, only so
  // that `direct` finds out whether this directory supports direct I/O.
  for (const directory of directories) bestEffort(() => readLockFile(directory))
  return direct.isComplete
    ? []
    : [`direct I/O is not available for ${subject}, so the page cache was checked instead of the device`]
}

async function checkStores(
  { stores, layout, nodes }: Capture,
  progress: Progress,
  { log, hasExternalState }: VerifyOptions,
): Promise<StoreCheck[]> {
  const checks = new Map<StoreLocation, StoreCheck>()
  const directoriesWithWrongIndex = new Set<string>()
  for (const { location, store } of stores) {
    progress.begin(`Verifying ${location.directory}`, store.workUnits)
    const errors = [...store.openErrors]
    // The logs of a shared journal have the same indexes, which are reported once.
    const warnings = directoriesWithWrongIndex.has(location.relativePath)
      ? []
      : [...(store.checkIndexes?.() ?? [])]
    if (warnings.length > 0) directoriesWithWrongIndex.add(location.relativePath)
    let items = 0
    for await (const item of store.items(progress)) {
      if (!isIntegrityError(item)) items += 1
      else if (errors.push(item) >= maxErrorsPerStore) break
    }
    // Under a running owner, an incomplete record is a write in progress.
    const discardedTail =
      store.discardedTail && !findOwner(location.directory) ? store.discardedTail : undefined
    const missing = layout.orphans.get(location)
    if (missing === 'state')
      warnings.push('its storeId is not the ID of any log here, so it was not compared with one')
    checks.set(location, {
      directory: location.relativePath,
      log: location.log,
      kind: store.kind,
      unit: store.unit,
      items,
      errors,
      discardedTail,
      warnings,
      missing: missing === 'state' && hasExternalState ? undefined : missing,
    })
  }
  const racing = new Set(nodes.filter(({ isRacing }) => isRacing).map(({ location }) => location))
  // Find the nodes again, now that corrupt snapshots are known: they cover nothing.
  for (const node of findNodes(stores, layout)) {
    const check = checks.get(node.location) as StoreCheck
    check.position = node.log.engine.positions?.describeEnd(node.snapshots[0])
    const { errors = [], warnings = [] } = node.log.records?.check?.() ?? {}
    check.errors.push(...errors)
    check.warnings.push(...warnings)
    if (node.log.hasUnknownRecords) check.missing = 'extension'
    const isRacing = racing.has(node.location)
    if (isRacing)
      check.warnings.push('the log was trimmed during the check, so it was not compared with its state')
    if (isRacing || check.errors.length > 0) continue
    if (needsExternalState(node)) {
      const isStateExternal = hasExternalState || (log !== undefined && node.location.groupPath === undefined)
      if (!isStateExternal) check.missing = 'state'
      check.warnings.push(describeExternalState(node))
    } else check.errors.push(...[findInconsistency(node)].filter(isIntegrityError))
  }
  return [...checks.values()]
}
