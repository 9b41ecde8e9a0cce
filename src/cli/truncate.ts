/** `holdfast truncate`: cuts a log in place, so that its node can start again. */

import { createInterface } from 'node:readline/promises'
import { ReplicaMismatchError } from '../base/index.ts'
import { OwnerLock, Path } from '../files/index.ts'
import { identifyJournal, listSegments, relocateSegment, segmentName } from '../journal/index.ts'
import { cutLog, type LogCut, openLog } from '../log/index.ts'
import { checkStores } from './check-stores.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { noProgress, type Progress, withProgress } from './progress.ts'
import { BadSectors } from './stores/bad-sectors.ts'
import { type Capture, withCapture } from './stores/capture.ts'
import { findStores } from './stores/find-stores.ts'
import { assertSelfContained, coveredPosition, findInconsistency, withExternalState } from './stores/nodes.ts'
import { planRepair } from './stores/repair.ts'
import { CliUsageError } from './usage-error.ts'
import { writeLines } from './write-lines.ts'

interface TruncateOptions {
  /** The first entry to remove. Default: the first corrupt one that no state or snapshot covers. */
  readonly from?: number | undefined
  /** Proceeds although no store in the directory covers the log's purged entries. */
  readonly hasExternalState?: boolean | undefined
  readonly progress?: Progress | undefined
  /** Receives a description of the change, and rejects to cancel it. */
  readonly confirm?: ((description: readonly string[]) => Promise<void>) | undefined
}

export async function truncate(
  directory: string,
  { yes, ...options }: TruncateOptions & { readonly yes?: boolean | undefined },
): Promise<ExitCode> {
  const confirm = async (description: readonly string[]): Promise<void> => {
    if (process.stderr.isTTY) process.stderr.write('\n')
    await writeLines([
      ...description,
      'Other nodes may rely on these entries, and on votes that are lost with them. If there are other nodes, replace this one instead.',
    ])
    if (!yes) await askForConfirmation()
  }
  const { to } = await withProgress((progress) =>
    truncateLog(new Path(directory), { ...options, progress, confirm }),
  )
  await writeLines([`The log now ends before entry ${to}.`])
  return exitCodes.success
}

/**
 * Cuts the only journal log in `root`, or the one at its top level, and verifies the result.
 * @throws {CliUsageError} If there is no such log, nothing to repair, or `from` is out of range.
 * @throws {LogLockedError} If the log is open.
 */
export async function truncateLog(root: Path, options: TruncateOptions = {}): Promise<LogCut> {
  const { progress = noProgress } = options
  const badSectors = new BadSectors(root)
  const logs = (await findStores(badSectors.root)).locations.filter(({ role }) => role === 'log')
  const location = logs.length === 1 ? logs[0] : logs.find(({ relativePath }) => relativePath === '.')
  if (location === undefined || identifyJournal(location.directory) === undefined)
    throw new CliUsageError(
      `Expected exactly one log with segment files in ${root}: nothing else can be truncated`,
    )
  const lock = OwnerLock.acquire(location.directory)
  let cut: LogCut
  try {
    cut = await withCapture(badSectors.root, {}, (capture) =>
      planCut(capture, location.relativePath, badSectors, options),
    )
    cutLog(location.directory, cut)
    // The log reads entire segments and recycles obsolete ones, so it would hit their bad sectors again.
    for (const sequence of listSegments(location.directory)) {
      const path = location.directory.join(segmentName(sequence))
      if (badSectors.affects(path)) relocateSegment(path)
    }
  } finally {
    lock.release()
  }
  openLog(location.directory.absolute, { fileSystem: root.fileSystem }).close()
  const checks = await withCapture(root, {}, (capture) => checkStores(capture, progress))
  for (const { errors } of checks) if (errors[0] !== undefined) throw errors[0]
  return cut
}

async function planCut(
  capture: Capture,
  relativePath: string,
  badSectors: BadSectors,
  { from, progress = noProgress, confirm, hasExternalState }: TruncateOptions,
): Promise<LogCut> {
  const node = capture.nodes.find(({ location }) => location.relativePath === relativePath)
  // The cut relies on the other stores, and cannot repair them or a large metadata value.
  const others = await checkStores(
    { ...capture, stores: capture.stores.filter(({ store }) => store !== node?.log) },
    progress,
  )
  const [error] = [...others.flatMap(({ errors }) => errors), ...(node?.log.corruptMetadata() ?? [])]
  if (node === undefined || error !== undefined) throw error
  if (!hasExternalState) assertSelfContained(node)
  const { log, location } = node
  progress.begin(`Reading ${location.directory}`, log.workUnits)
  const gaps = log.findGaps(progress)
  const mismatch = findInconsistency(node)
  const isStateAhead = mismatch instanceof ReplicaMismatchError && mismatch.kind === 'ahead'
  const stores = hasExternalState ? withExternalState(node) : node
  const { request: range, lost } = planRepair(stores, gaps)
  if (
    from === undefined &&
    gaps.length + log.openErrors.length + badSectors.errors().length === 0 &&
    !isStateAhead
  )
    throw new CliUsageError('The log is intact: specify the first entry to remove with --from')
  const covered = coveredPosition(stores)
  const lowest = Math.max(
    range.from,
    log.view.compactedIndex,
    (covered && log.engine.positions?.indexAfter(covered)) ?? 0,
  )
  if (from !== undefined && (from < lowest || from > range.to))
    throw new CliUsageError(
      `Invalid --from ${from}: expected ${lowest} to ${range.to}. Earlier entries are compacted or applied, and later ones are not intact`,
    )
  const cut = log.planCut({ ...range, to: from ?? range.to })
  await confirm?.([
    `This removes every entry from ${cut.to} on from the log in ${location.directory}, whose last known entry is ${log.view.nextIndex - 1}.`,
    ...(node.isPaired && node.states.length > 0
      ? []
      : ['No state machine was checked. One that has applied a removed entry will not start.']),
    ...(cut.from > log.view.firstIndex
      ? [`It also purges the entries before ${cut.from}, which a state machine or snapshot covers.`]
      : []),
    ...[...log.lostCommits.map(({ detail }) => detail), ...lost].map((loss) => `Warning: ${loss}.`),
  ])
  return cut
}

async function askForConfirmation(): Promise<void> {
  const { stdin: input, stderr: output } = process
  if (!input.isTTY) throw new CliUsageError('Confirmation required: pass --yes')
  const prompt = createInterface({ input, output })
  const answer = await prompt.question('Type "yes" to continue: ')
  prompt.close()
  if (answer.trim() !== 'yes') throw new CliUsageError('Nothing was changed')
}
