import type { DiscardedTail } from '../base/index.ts'
import { bestEffort, DirectReads, findOwner, type Path, readLockFile } from '../files/index.ts'
import { verifyBackupManifest } from './manifest.ts'
import { noProgress, type Progress } from './progress.ts'
import { BadSectors } from './stores/bad-sectors.ts'
import { type Capture, withCapture } from './stores/capture.ts'
import { describeExternalState, findInconsistency, lacksLog, needsExternalState } from './stores/nodes.ts'
import { type IntegrityError, isIntegrityError, tryRead } from './stores/store.ts'
import { manifestName } from './stores/walk-tree.ts'

export interface StoreCheck {
  /** Relative to the verified directory. */
  readonly directory: string
  readonly log?: string | undefined
  readonly kind: string
  readonly unit: string
  /** The number of valid entries, snapshots or keys. */
  readonly items: number
  readonly errors: IntegrityError[]
  /** A torn write that the next recovery will discard. */
  readonly discardedTail?: DiscardedTail | undefined
  /** Properties that could not be checked, and losses recorded by `salvage`. */
  readonly warnings: string[]
}

const maxErrorsPerStore = 1000

/** Verifies every store in `root`, their consistency, and the manifest if `root` is a backup. */
export async function verifyStores(
  root: Path,
  progress: Progress = noProgress,
  log?: string,
): Promise<StoreCheck[]> {
  const direct = new DirectReads()
  const badSectors = new BadSectors(direct.of(root))
  const checks = await withCapture(badSectors.root, { log, allowsRaces: true }, (capture) =>
    checkStores(capture, progress),
  )
  const isBackup =
    root.join(manifestName).exists() ||
    checks.some(({ directory }) => readLockFile(badSectors.root.join(directory)).backup)
  const manifest = isBackup
    ? tryRead(() => verifyBackupManifest(findManifest(badSectors.root), progress))
    : undefined
  checks[0]?.errors.push(...[manifest].filter(isIntegrityError), ...badSectors.errors())
  if (manifest && !isIntegrityError(manifest))
    checks[0]?.warnings.push(...manifest.lost.map((loss) => `salvaged: ${loss}`))
  const directories = checks.map(({ directory }) => badSectors.root.join(directory))
  checks[0]?.warnings.push(...describeCachedReads(direct, directories, root.absolute))
  return checks
}

/** Returns a warning about `subject` if `direct` could not read the stores in `directories` from the device. */
export function describeCachedReads(
  direct: DirectReads,
  directories: readonly Path[],
  subject: string,
): string[] {
  // An LMDB view makes its own direct copy, so the lock file stands in for the data file.
  for (const directory of directories) bestEffort(() => readLockFile(directory))
  return direct.isComplete
    ? []
    : [`direct I/O is not available for ${subject}, so the page cache was checked instead of the device`]
}

export async function checkStores({ stores, nodes }: Capture, progress: Progress): Promise<StoreCheck[]> {
  const checks: StoreCheck[] = []
  for (const { location, store } of stores) {
    progress.begin(`Verifying ${location.directory}`, store.workUnits)
    const errors = [...store.openErrors]
    const warnings: string[] = []
    let items = 0
    for await (const item of store.items(progress)) {
      if (!isIntegrityError(item)) items += 1
      else if (errors.push(item) >= maxErrorsPerStore) break
    }
    if (lacksLog(location, stores)) warnings.push("the node's log is missing")
    const node = nodes.find(({ log }) => log === store)
    if (node?.isRacing)
      warnings.push('the log was trimmed during the check, so it was not compared with its state')
    else if (node !== undefined && node.rebase === undefined && errors.length === 0) {
      if (needsExternalState(node))
        warnings.push(
          `no state machine or snapshot here covers the purged entries: ${describeExternalState(node)}`,
        )
      else errors.push(...[findInconsistency(node)].filter(isIntegrityError))
    }
    // Under a running owner, an incomplete record is a write in progress.
    const discardedTail =
      store.discardedTail && !findOwner(location.directory) ? store.discardedTail : undefined
    checks.push({
      directory: location.relativePath,
      log: location.log,
      kind: store.kind,
      unit: store.unit,
      items,
      errors,
      discardedTail,
      warnings,
    })
  }
  return checks
}

/** Returns the root of the backup that contains `start`, or `start` if there is no manifest. */
function findManifest(start: Path): Path {
  for (let directory = start; directory.parent.absolute !== directory.absolute; directory = directory.parent)
    if (directory.join(manifestName).exists()) return directory
  return start
}
