/** `holdfast backup`, `salvage` and `restore`. */
import { Path } from '../../base/files/index.ts'
import { parseTimeoutMs } from '../cluster/members.ts'
import { CliUsageError } from '../errors.ts'
import { type ExitCode, exitCodes } from '../exit-codes.ts'
import { withProgress } from '../progress.ts'
import { writeLines } from '../write-lines.ts'
import { type CopyReport, createBackup, restoreBackup, salvageStores } from './copy-stores.ts'

interface BackupFlags {
  readonly externalState?: boolean | undefined
  readonly allowStale?: boolean | undefined
  /** Time limit in seconds. */
  readonly timeout?: string | undefined
}

export async function backup(from: string, to: string, flags: BackupFlags): Promise<ExitCode> {
  const { externalState: hasExternalState, allowStale: allowsStale, timeout } = flags
  const timeoutMs = timeout === undefined ? undefined : parseTimeoutMs(timeout)
  const report = await withProgress((progress) =>
    createBackup(new Path(from), new Path(to), { progress, hasExternalState, allowsStale, timeoutMs }),
  )
  await writeLines([
    `${to} is a verified backup of ${from}.`,
    ...render(report),
    'A node cannot open it, because it lacks later votes. Use "holdfast restore" to start a new cluster from it.',
  ])
  return exitCodes.success
}

export async function salvage(from: string, to: string, hasExternalState?: boolean): Promise<ExitCode> {
  const report = await withProgress((progress) =>
    salvageStores(new Path(from), new Path(to), { progress, hasExternalState }),
  )
  const isComplete = report.lost.length === 0
  await writeLines([
    `${to} contains the readable data of ${from}.${isComplete ? ' Nothing is lost.' : ''}`,
    ...render(report),
  ])
  return isComplete ? exitCodes.success : exitCodes.checkFailed
}

export async function restore(from: string, to: string, isNewCluster: boolean): Promise<ExitCode> {
  if (!isNewCluster)
    throw new CliUsageError(
      'A backup lacks the votes and entries that its node acknowledged later. If it rejoined the cluster, ' +
        'two leaders could be elected. To replace a node, add an empty one with a new id. If the cluster is lost, ' +
        'stop its remaining nodes and pass --new-cluster',
    )
  const report = await withProgress((progress) => restoreBackup(new Path(from), new Path(to), progress))
  await writeLines([
    `${to} is the first node of a new cluster, restored from ${report.lost.length === 0 ? 'a complete backup' : 'salvaged data'}.`,
    ...render(report),
    'Open it alone, with a new id and a new cluster name. Then add the other nodes with empty stores.',
    'Never start a node of the old cluster again.',
  ])
  return exitCodes.success
}

function render({ lost, others, externalStates, warnings }: CopyReport): string[] {
  const section = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : [title, ...lines.map((line) => `  ${line}`)]
  return [
    ...section('Lost:', lost),
    ...section('Not part of a store, and not copied:', others),
    ...section('State kept by the application:', externalStates),
    ...section('Warnings:', warnings),
  ]
}
