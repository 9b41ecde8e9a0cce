/** Backup, salvage and restore. Each rewrites the stores through their own code, then verifies the result. */
import assert from 'node:assert/strict'
import { symlinkSync } from 'node:fs'
import { dirname, relative, sep } from 'node:path'
import {
  DirectReads,
  findOwner,
  flushDirectorySync,
  makeDirectoryDurable,
  manifestName,
  markBackup,
  type Path,
} from '../../base/files/index.ts'
import { checkStores, describeCachedReads } from '../check-stores.ts'
import { type Confirmations, confirmPositions, findStaleness } from '../cluster/stale-backup.ts'
import { CliUsageError, InconclusiveError } from '../errors.ts'
import { noProgress, type Progress } from '../progress.ts'
import { BadSectors } from '../stores/bad-sectors.ts'
import { type Capture, withCapture } from '../stores/capture.ts'
import type { CutRequest } from '../stores/engines.ts'
import { findStores, type StoreLocation } from '../stores/find-stores.ts'
import { withLmdbViews } from '../stores/lmdb-views.ts'
import type { Gap } from '../stores/log-store.ts'
import {
  assertSelfContained,
  describeExternalState,
  findInconsistency,
  lacksLog,
  type NodeStores,
  needsExternalState,
  withExternalState,
} from '../stores/nodes.ts'
import { planRepair } from '../stores/repair.ts'
import { formatIntegrityError, type IntegrityError, isIntegrityError, tryRead } from '../stores/store.ts'
import type { Alias } from '../stores/walk-tree.ts'
import { type BackupInfo, verifyBackupManifest, writeManifest } from './manifest.ts'
import { withStaging } from './staging.ts'

interface CopyOptions {
  readonly progress?: Progress | undefined
  /** Accepts a purged log without the state that covers it, because the application keeps that elsewhere. */
  readonly hasExternalState?: boolean | undefined
}

interface BackupOptions extends CopyOptions {
  /** Accepts a cluster member without asking it to confirm its position with a quorum. */
  readonly allowsStale?: boolean | undefined
  /** How long a member may take to confirm its position. */
  readonly timeoutMs?: number | undefined
}

export interface CopyReport {
  /** Descriptions of the data that the copy lacks. */
  readonly lost: readonly string[]
  /** Files that belong to no store, and were not copied. */
  readonly others: readonly string[]
  /** Instructions for each node whose machine keeps a state that the copy does not include. */
  readonly externalStates: readonly string[]
  /** Limits of the verification. */
  readonly warnings: readonly string[]
}

/**
 * Creates a backup. Resolves only if it is durable, restores to a node that can start, and contains
 * everything committed before the call. For a cluster member, that includes what its peers have committed.
 */
export async function createBackup(
  source: Path,
  target: Path,
  {
    progress = noProgress,
    hasExternalState = false,
    allowsStale = false,
    timeoutMs = 10_000,
  }: BackupOptions = {},
): Promise<CopyReport> {
  if (source.join(manifestName).exists())
    throw new CliUsageError(
      `${source} is already a backup: copy its files with any tool, then verify the copy`,
    )
  const confirmations = allowsStale ? undefined : await confirmPositions(source, timeoutMs)
  const direct = new DirectReads()
  return await withCapture(direct.of(source), {}, async (capture) => {
    throwFirst(capture.stores.flatMap(({ store }) => store.openErrors))
    const orphan = capture.stores.find(({ location }) => lacksLog(location, capture.stores))
    if (orphan)
      throw new InconclusiveError(
        `No log found in ${orphan.location.directory.parent}: check that its volume is mounted. To back up a store without a log, specify its own directory`,
      )
    assertStartable(capture, hasExternalState)
    capture.nodes.forEach(assertExternalStateIsStill)
    const staleWarnings = capture.nodes.flatMap((node) => checkCurrency(node, confirmations))
    const copyWarnings = await withStaging(source, target, async (staging) => {
      throwFirst([...(await copyAll(capture, staging, progress)).values()].flat())
      const warnings = await verifyCopy(capture, staging, hasExternalState, progress)
      finishBackup(
        capture,
        staging,
        { hasExternalState, lost: [], gaps: {}, aliases: capture.aliases },
        progress,
      )
      return warnings
    })
    const directories = capture.stores.map(({ location }) => location.directory)
    const warnings = [
      ...staleWarnings,
      ...describeCachedReads(direct, directories, source.absolute),
      ...copyWarnings,
    ]
    return { lost: [], warnings, ...describeUncopied(capture) }
  })
}

/** Copies everything readable into a backup, whose manifest lists the losses. */
export async function salvageStores(
  source: Path,
  target: Path,
  { progress = noProgress, hasExternalState = false }: CopyOptions = {},
): Promise<CopyReport> {
  const badSectors = new BadSectors(source)
  const { root } = badSectors
  const previous = root.join(manifestName).exists()
    ? tryRead(() => verifyBackupManifest(root, progress))
    : undefined
  const inherited = isIntegrityError(previous) ? undefined : previous
  return await withCapture(root, {}, (capture) =>
    withStaging(source, target, async (staging) => {
      const errors = await copyAll(capture, staging, progress)
      const gaps: Record<string, readonly Gap[]> = { ...inherited?.gaps }
      for (const { location } of capture.stores) if (location.role === 'log') gaps[storeKey(location)] ??= []
      for (const node of capture.nodes) {
        const storeErrors = errors.get(node.location) ?? []
        if (storeErrors.length > 0) gaps[storeKey(node.location)] = node.log.findGaps(noProgress)
        else if (!node.rebase && !(hasExternalState && needsExternalState(node)))
          storeErrors.push(...[findInconsistency(node)].filter(isIntegrityError))
      }
      const lost = [
        ...(isIntegrityError(previous) ? [formatIntegrityError(previous)] : (previous?.lost ?? [])),
        ...[...errors].flatMap(([location, storeErrors]) =>
          storeErrors.map((error) => `${formatLocation(location)}: ${formatIntegrityError(error)}`),
        ),
        ...badSectors.errors().map(formatIntegrityError),
      ]
      finishBackup(
        capture,
        staging,
        { hasExternalState, lost, gaps, aliases: [...capture.aliases, ...(inherited?.aliases ?? [])] },
        progress,
      )
      return { lost, warnings: [], ...describeUncopied(capture) }
    }),
  )
}

/** Creates the first node of a new cluster. A salvaged log is cut to its usable range. */
export async function restoreBackup(
  source: Path,
  target: Path,
  progress: Progress = noProgress,
): Promise<CopyReport> {
  // Report a wrong path as a usage error, not as a corrupt backup.
  if (!source.join(manifestName).exists()) await withLmdbViews((views) => findStores(source, views))
  const info = verifyBackupManifest(source, progress)
  const lost = [...info.lost]
  return await withCapture(source, {}, (capture) =>
    withStaging(source, target, async (staging) => {
      const errors = await copyAll(capture, staging, progress, (node) => {
        const newClusterAfterTerm = Math.max(0, ...node.snapshots.map(({ term }) => term))
        if (info.lost.length === 0) return { newClusterAfterTerm }
        const stores = info.hasExternalState ? withExternalState(node) : node
        const { request: range, lost: losses } = planRepair(stores, info.gaps[storeKey(node.location)] ?? [])
        lost.push(...losses.map((loss) => `${formatLocation(node.location)}: ${loss}`))
        const last = node.log.view.nextIndex - 1
        if (range.to <= last)
          lost.push(
            `${formatLocation(node.location)}: entries ${range.to} to ${last} were not restored, because the log must be contiguous`,
          )
        return { ...range, newClusterAfterTerm }
      })
      throwFirst([...errors.values()].flat())
      const warnings = await verifyCopy(capture, staging, info.hasExternalState, progress)
      for (const alias of info.aliases) restoreAlias(staging, alias)
      return { lost, warnings, ...describeUncopied(capture) }
    }),
  )
}

/** Copies every store into `staging`, and returns the integrity errors of each. */
async function copyAll(
  { stores, nodes }: Capture,
  staging: Path,
  progress: Progress,
  requestCut = (node: Capture['nodes'][number]): Partial<CutRequest> | undefined => node.rebase,
): Promise<Map<StoreLocation, IntegrityError[]>> {
  const errors = new Map<StoreLocation, IntegrityError[]>()
  for (const { location, store } of stores) {
    progress.begin(`Copying ${formatLocation(location)}`, store.workUnits)
    const target = staging.join(location.relativePath)
    const node = nodes.find(({ log }) => log === store)
    const request = node && requestCut(node)
    const copying =
      node && request
        ? node.log.copyTo(target, progress, { cut: node.log.planCut(request) })
        : store.copyTo(target, progress)
    errors.set(location, [...store.openErrors, ...(await copying)])
  }
  return errors
}

/** Reads the copy back from the device. Returns a warning if that is not possible. */
async function verifyCopy(
  source: Capture,
  staging: Path,
  hasExternalState: boolean,
  progress: Progress,
): Promise<string[]> {
  const direct = new DirectReads()
  return await withCapture(direct.of(staging), {}, async (capture) => {
    const names = ({ stores }: Capture): string[] => stores.map(({ location }) => storeKey(location)).sort()
    assert.deepEqual(names(capture), names(source), 'the copy has the same stores as its source')
    throwFirst((await checkStores(capture, progress)).flatMap(({ errors }) => errors))
    assertStartable(capture, hasExternalState)
    const directories = capture.stores.map(({ location }) => location.directory)
    return describeCachedReads(direct, directories, 'the copy')
  })
}

function assertStartable({ nodes }: Capture, hasExternalState: boolean): void {
  for (const node of nodes.filter(({ rebase }) => rebase === undefined)) {
    if (!needsExternalState(node)) throwFirst([findInconsistency(node)].filter(isIntegrityError))
    else if (!hasExternalState) assertSelfContained(node)
  }
}

/**
 * Rejects a running replica that depends on its own database. A copy of the database made before the backup
 * can be older than the control record, and one made afterward can be ahead of the log.
 */
function assertExternalStateIsStill(node: NodeStores): void {
  if (!node.log.engine.replica || !needsExternalState(node) || !findOwner(node.location.directory)) return
  throw new InconclusiveError(
    `The node in ${node.location.directory} is running, so a separate copy of its database may not match this backup. Stop the node, or take a snapshot with member.snapshot() first`,
  )
}

/** Rejects a member that may be stale. Without `confirmations`, returns a warning instead. */
function checkCurrency(node: NodeStores, confirmations: Confirmations | undefined): string[] {
  const reason = findStaleness(node, confirmations ?? new Map())
  if (reason === undefined) return []
  const problem = `The member in ${node.location.directory} may lack committed writes: ${reason}`
  if (confirmations === undefined) return [problem]
  throw new InconclusiveError(
    `${problem}. Back up a running member that reaches a quorum, under its user account. If there is none, pass --allow-stale`,
  )
}

function describeUncopied({ nodes, others }: Capture): Omit<CopyReport, 'lost' | 'warnings'> {
  const externalStates = nodes.flatMap((node) => {
    const name = formatLocation(node.location)
    if (!node.rebase && needsExternalState(node)) return [`${name}: ${describeExternalState(node)}`]
    if (node.state || !node.log.engine.replica?.controlRecord) return []
    return [`${name}: start the restored node with an empty database, which it rebuilds from this copy`]
  })
  return { others, externalStates }
}

/** Uses `node:fs` directly, because only the real file system has symbolic links. */
function restoreAlias(root: Path, { link, target }: Alias): void {
  if (!root.join(target).exists()) return
  const path = root.join(link)
  makeDirectoryDurable(path.parent)
  symlinkSync(relative(dirname(link), target) || '.', path.absolute)
  flushDirectorySync(path.parent)
}

function finishBackup({ stores }: Capture, staging: Path, info: BackupInfo, progress: Progress): void {
  for (const { location } of stores) {
    const directory = staging.join(location.relativePath)
    if (directory.exists()) markBackup(directory)
  }
  writeManifest(staging, info, progress)
}

function throwFirst([error]: readonly IntegrityError[]): void {
  if (error !== undefined) throw error
}

function storeKey({ relativePath, log = '' }: StoreLocation): string {
  return `${relativePath.replaceAll(sep, '/')}:${log}`
}

function formatLocation({ directory, log }: StoreLocation): string {
  return log === undefined ? directory.absolute : `${directory}, log "${log}"`
}
