/** Finds out where a store makes one system call. Only this replay takes stacks, so other runs pay nothing. */
import { join } from 'node:path'
import { withLauncher } from '../adapters/command.ts'
import { loadAdapter } from '../core/adapter.ts'
import { asJob } from '../core/parallel.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { startWatchdog } from '../core/watchdog.ts'
import { recordedRoot } from '../intercept/system-calls.ts'
import { type CallWithStack, findStack, listPaths, shapeOf, type WantedCall } from '../trace/call-position.ts'
import { saveDisk, storeName } from '../trace/disk-image.ts'
import { type Frame, parseV8Frames } from '../trace/frames.ts'
import { readNativeFrames, stackTracer } from '../trace/native-stacks.ts'
import type { TimelineMark } from '../trace/recorder.ts'
import { SyscallReplayer } from '../trace/syscall-replayer.ts'
import { withTraceFile } from '../workload/trace-file.ts'
import type { ChildMessage, RunRequest } from './child.ts'
import type { Scenario, StorePoint } from './recording.ts'
import { StorageProcess } from './storage-process.ts'

/** Under strace, a longer history is affordable only if its trace is filtered by path, which loses random names. */
const maxUnfilteredSteps = 100
const maxSeconds = 30
/** The calls of these steps show whether the replay has stayed on course. */
const followingSteps = 3

/** @param mark One of the marks that lead to `point`. It may belong to the history before an earlier crash. */
export async function locateCall(point: StorePoint, mark: TimelineMark): Promise<Frame[]> {
  const { recording, at } = point.promises
  const { scenario, recorder, awaitsWrites } = recording
  const own = recorder.findCall(mark)
  if (own === undefined) return scenario.origin ? await locateCall(scenario.origin.point, mark) : []
  // The replay has no fault, so it follows the recording only up to the first one.
  const [, fault] = [...recorder.calls].find(([{ kind }]) => kind === 'fault') ?? []
  if (fault !== undefined && fault.at < own.at) return []
  const position = fault ? { ...own, calls: own.calls.slice(0, fault.at + 1), endsAtFault: true } : own
  const { start, from, target } = scenario
  const steps = scenario.steps.slice(0, at - from + 1 + followingSteps)
  // Do not close the store unless the call is part of a close, which could otherwise make a similar one.
  const crashAt = mark.phase === 'reopen' ? undefined : from + steps.length
  const replay = async (root: string): Promise<Frame[]> => {
    saveDisk(scenario.disk, root)
    const directory = join(root, storeName)
    const request = { directory, steps, start, from, crashAt, readsRarely: true, awaitsWrites }
    return target.recorder === 'node'
      ? await locateInNode(scenario, request, position)
      : await withTraceFile((path) => locateUnderStrace(scenario, request, position, { root, path }))
  }
  return await asJob(() => withScratchDirectory(replay))
}

async function locateInNode(
  { target, disk }: Scenario,
  request: RunRequest,
  position: WantedCall,
): Promise<Frame[]> {
  const { volatileFiles = [] } = await loadAdapter(target.adapterUrl)
  const replayer = new SyscallReplayer({ root: recordedRoot, disk, volatileFiles })
  const calls: CallWithStack[] = []
  await runOnce(StorageProcess.acquire(target, { role: 'stacks' }), request, (message) => {
    if (message.kind !== 'called') return
    const { result, stack = [] } = message.call
    const path = result === undefined ? undefined : replayer.pathOf(message.call)
    const data = Buffer.from(message.data ?? '', 'base64')
    if (path !== undefined) calls.push({ ...shapeOf({ ...message.call, data }, path), stack })
  })
  return parseV8Frames(findStack(position, calls))
}

async function locateUnderStrace(
  { target, disk }: Scenario,
  request: RunRequest,
  position: WantedCall,
  { root, path }: { readonly root: string; readonly path: string },
): Promise<Frame[]> {
  const { volatileFiles = [] } = await loadAdapter(target.adapterUrl)
  const isLong = request.steps.length > maxUnfilteredSteps
  const filters = [...(isLong ? listPaths(position.calls) : [])].flatMap((inner) => ['-P', join(root, inner)])
  // Trace a line protocol program alone. After it has unwound Node.js, strace fails on Go, which has the same addresses.
  const adapterUrl = withLauncher(target.adapterUrl, stackTracer(position, path, ['-D', '-A', ...filters]))
  const child =
    adapterUrl === undefined
      ? StorageProcess.acquire(target, { launcher: stackTracer(position, path, filters) })
      : StorageProcess.acquire({ ...target, adapterUrl })
  await runOnce(child, request)
  // To aim a fault, the recording may have been filtered too.
  const isFiltered = isLong || position.endsAtFault === true
  return await readNativeFrames({ ...position, isFiltered }, path, {
    root,
    disk,
    volatileFiles,
    workingDirectory: process.cwd(),
  })
}

/** Runs a history, and ends the process. If time runs out, the calls so far may still include the wanted one. */
async function runOnce(
  process: StorageProcess,
  request: RunRequest,
  onMessage?: (message: ChildMessage) => void,
): Promise<void> {
  const stop = startWatchdog(maxSeconds, () => process.kill())
  process.send(request)
  try {
    for (let line = await process.readLine(); line !== undefined; line = await process.readLine()) {
      const message = JSON.parse(line) as ChildMessage
      if (message.kind === 'finished') process.kill()
      onMessage?.(message)
    }
    await process.exited
  } catch (error) {
    await process.abort(error)
  } finally {
    stop()
  }
}
