/** Says what a recording has reached, what it leaves untested, and what slows the tests down. */

import { loadAdapter } from '../core/adapter.ts'
import { isInRunDirectory } from '../core/cleanup.ts'
import { escapeLine } from '../core/terminal.ts'
import type { Recording } from '../recording/recording.ts'
import { describeMappingLimits } from '../trace/mapped-files.ts'
import { type FileOperation, fileOperations } from '../trace/syscall-replayer.ts'
import { emptyTrial, type Trial } from './fault-mode.ts'

/** The first outside file of each adapter. It stands for the others, so that there is only one warning. */
const outsideFiles = new Map<string, string>()

export const fileCounter = (operation: FileOperation): string => `files ${operation} while in use`

export async function* reportCoverage(recording: Recording): AsyncGenerator<Trial> {
  const counts = fileOperations.map((wanted) => [
    fileCounter(wanted),
    recording.fileOperations.filter((operation) => operation === wanted).length,
  ])
  yield { ...emptyTrial, counts: Object.fromEntries(counts) }
  const { scenario, tracer, recorder, leftover } = recording
  const { mappedPath } = recorder.replayer
  const outsideFile = await findOutsideFile(recording)
  const warnings = [
    tracer.kind === 'node' && tracer.unseenActivity && describeUnseenCode(tracer.unseenActivity),
    mappedPath && !scenario.origin && describeMappingLimits(recorder.roles.ofPath(mappedPath)),
    outsideFile && describeOutsideFile(outsideFile),
    leftover === 'a timer' && timerWarning,
  ]
  for (const warning of warnings) if (warning) yield { ...emptyTrial, warning }
}

async function findOutsideFile({ scenario, outside }: Recording): Promise<string | undefined> {
  const { adapterUrl } = scenario.target
  const { volatileFiles = [] } = await loadAdapter(adapterUrl)
  // A line protocol program may have to write its replies to a file of ours.
  const path =
    outsideFiles.get(adapterUrl) ??
    outside.findData([], volatileFiles).find((path) => !isInRunDirectory(path))
  if (path !== undefined) outsideFiles.set(adapterUrl, path)
  return path
}

const describeUnseenCode = (activity: string): string =>
  `the store ${activity}, which the node recorder cannot follow. The recorded calls reproduce the final files, ` +
  'but a sync made there counts as missing, and a change that a later call overwrites is missed. strace sees both'

const describeOutsideFile = (path: string): string =>
  `the store writes outside its directory, for example to ${escapeLine(path)}. Such files are not tested: they survive every ` +
  'crash. Keep all data in the directory that open receives. If the files hold no data, list them in volatileFiles'

const timerWarning =
  'the store leaves a timer running, so each history needs a new process. The tests are much faster if the ' +
  "adapter's close stops all timers"
