/** Runs the setup and the workload, and turns the workload's trace into crash points. */
import { chmodSync, lstatSync, mkdirSync, readFileSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Content, DiskState } from 'holdfast/internal/disk'
import { AdapterError } from '../adapters/index.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { escapeLine, quoteOption } from '../core/terminal.ts'
import { loadDisk, SymbolicLink, storeName } from '../trace/disk-image.ts'
import type { Layout } from '../trace/layout.ts'
import { Budget } from '../trace/limits.ts'
import { describeMappingLimits, MappedFileWatcher, stopForSnapshots } from '../trace/mapped-files.ts'
import { PermissionHistory, permissionCalls } from '../trace/permissions.ts'
import { processCalls } from '../trace/process-table.ts'
import { type CrashPoint, Recorder } from '../trace/recorder.ts'
import { delaySyncs, fileCalls, isRefusedRing, refuseRings, straceCommand } from '../trace/strace.ts'
import { type SyscallReplayerOptions, syscallEffects } from '../trace/syscall-replayer.ts'
import { parseDescriptorPath, parseTracedBytes, type TracedCall } from '../trace/traced-call.ts'
import { judgeAcknowledgements, type Print } from './acknowledgements.ts'
import { InterruptedCalls } from './interrupted-calls.ts'
import { describeOutsideData, OutsideEffects } from './outside-effects.ts'
import type { Program } from './program.ts'
import { idleTracer, runShell, type ShellResult } from './shell.ts'
import { readLiveTrace, readTrace, withTraceFile } from './trace-file.ts'
import { messagesName, outputName, resolveLinks, withWorkspace, writeOutput } from './workspace.ts'

export interface RecordedWorkload {
  /** Where the workload ran. Its directories have been removed. */
  readonly layout: Layout
  readonly afterSetup: DiskState
  readonly atEnd: DiskState
  readonly permissions: PermissionHistory
  readonly points: readonly CrashPoint<number>[]
  readonly findCall: Recorder<number>['findCall']
  readonly output: Buffer
  /** Whether the data ever contained the absolute path of the workspace, as a journal may. */
  readonly mentionsRoot: boolean
  /** The names outside the data directories that the workload created or removed. */
  readonly outsideMarkers: readonly string[]
  readonly warnings: readonly string[]
}

interface TraceOptions {
  readonly allowsRings: boolean
  readonly watchesMappings: boolean
}

interface TracedRun extends ShellResult {
  forEachCall(onCall: (call: TracedCall) => void): Promise<void>
  /** The mapped files at the end, if they were watched. */
  readonly snapshot?: ReadonlyMap<string, Content>
}

const tracedCalls = [...fileCalls, ...processCalls, ...permissionCalls, 'io_uring_enter']
/** The reply of a server may pass through several processes before the client prints it. */
const slowSyncs = delaySyncs(20, 25)
const pathAdvice = 'Commands run in a new directory, so use absolute paths'

/**
 * @throws {AdapterError} If a command fails.
 * @throws {IncompleteError} If the trace does not show all writes and acknowledgements.
 */
export async function recordWorkload(program: Program, mounts: Layout['mounts']): Promise<RecordedWorkload> {
  let options: TraceOptions = { allowsRings: false, watchesMappings: false }
  for (;;) {
    const result = await withWorkspace(mounts, (layout) =>
      withTraceFile((path) => record(program, layout, path, options)),
    )
    if ('points' in result) return result
    options = result
  }
}

export const listVolatileFiles = ({ volatileFiles = [] }: Program): string[] => [
  outputName,
  messagesName,
  ...volatileFiles,
]

/** Returns other options if the workload has to run again with those. */
async function record(
  program: Program,
  layout: Layout,
  tracePath: string,
  traceOptions: TraceOptions,
): Promise<RecordedWorkload | TraceOptions> {
  const { root, mounts } = layout
  const volatileFiles = listVolatileFiles(program)
  const warnings = await runSetup(program, root)
  const afterSetup = loadData(layout, volatileFiles)
  const permissions = new PermissionHistory()
  for (const { path, node } of afterSetup.paths())
    permissions.set(afterSetup, node, lstatSync(layout.toReal(path)))

  const run = await traceWorkload({ ...program, volatileFiles }, layout, tracePath, traceOptions)
  const { failure, leftovers } = run
  if (failure !== undefined) {
    // A program that insists on setting up a ring can still be followed if it does not use it.
    if (await wasRefusedRing(run)) return { ...traceOptions, allowsRings: true }
    if (traceOptions.watchesMappings)
      throw new IncompleteError(
        `the workload ${failure.text}, but only in a second run that stopped it with signals to read its mapped files. ` +
          'It must be repeatable, and must retry calls that a signal interrupts',
      )
    throw new AdapterError([`The workload ${failure.text}`, ...warnings, pathAdvice].join('\n'))
  }
  if (leftovers.length > 0) warnings.push(describeLeftovers('workload', leftovers))

  const finalDisk = loadData(layout, volatileFiles)
  const options = { root, mounts, disk: afterSetup, finalDisk, volatileFiles, permissions }
  const follower = new TraceFollower(layout, { ...options, umask: process.umask() })
  await run.forEachCall((call) => follower.apply(call))
  const { recorder, prints } = follower
  const { mappedPath } = recorder.replayer
  if (mappedPath !== undefined) {
    if (run.snapshot === undefined) return { ...traceOptions, watchesMappings: true }
    recorder.applySnapshot(run.snapshot)
    warnings.push(describeMappingLimits(recorder.roles.ofPath(mappedPath)))
  }
  const atEnd = recorder.replayer.disk
  const outsideMarkers = follower.outside.listMarkers(volatileFiles)
  const outsidePaths = follower.outside.findData(listLinkTargets(afterSetup, layout), volatileFiles)
  if (outsidePaths.length > 0) throw new IncompleteError(describeOutsideData(outsidePaths, outsideMarkers))
  const uncertainPaths = leftovers.length > 0 ? follower.interrupted.listPaths() : []
  const blindSpot = recorder.findBlindSpot(finalDisk, uncertainPaths)
  if (blindSpot !== undefined) throw new IncompleteError(blindSpot)
  if (atEnd.changeCount === afterSetup.changeCount)
    throw new IncompleteError('the workload changed nothing in its working directory')
  warnings.push(...judgeAcknowledgements(prints, follower.step))
  const output = Buffer.concat(prints.map(({ bytes }) => bytes))
  const mentionsRoot = follower.hasWrittenRoot || containsText(afterSetup, root)
  return {
    layout,
    afterSetup,
    atEnd,
    permissions,
    points: recorder.points,
    findCall: (mark) => recorder.findCall(mark),
    output,
    outsideMarkers,
    mentionsRoot,
    warnings,
  }
}

async function traceWorkload(
  { workload, volatileFiles = [] }: Program,
  layout: Layout,
  tracePath: string,
  { allowsRings, watchesMappings }: TraceOptions,
): Promise<TracedRun> {
  const { root } = layout
  const extra = [...(watchesMappings ? stopForSnapshots : slowSyncs), ...(allowsRings ? [] : refuseRings)]
  const tracer = straceCommand(tracedCalls, tracePath, extra)
  const run = () => runShell(workload, { role: 'workload', root, tracer })
  if (!watchesMappings) return { ...(await run()), forEachCall: (onCall) => readTrace(tracePath, onCall) }

  const isAcknowledgement = ({ args }: TracedCall) => parseDescriptorPath(args[0]) === join(root, outputName)
  const watcher = new MappedFileWatcher({ layout, volatileFiles, isAcknowledgement })
  try {
    const calls: TracedCall[] = []
    const result = await readLiveTrace(tracePath, (call) => calls.push(call), watcher, run)
    const snapshot = watcher.takeSnapshot()
    if (watcher.blindSpot !== undefined) throw new IncompleteError(watcher.blindSpot)
    return { ...result, snapshot, forEachCall: async (onCall) => calls.forEach(onCall) }
  } finally {
    watcher.close()
  }
}

/** Returns warnings. */
export async function runSetup({ setup }: Program, root: string): Promise<string[]> {
  mkdirSync(join(root, storeName))
  chmodSync(join(root, storeName), 0o755)
  writeOutput(root, Buffer.alloc(0))
  if (setup === undefined) return []
  const { failure, leftovers } = await runShell(setup, { role: 'setup', root, tracer: idleTracer })
  if (failure !== undefined) throw new AdapterError(`The setup ${failure.text}\n${pathAdvice}`)
  return leftovers.length > 0 ? [describeLeftovers('setup', leftovers)] : []
}

function loadData(layout: Layout, volatileFiles: readonly string[]): DiskState {
  try {
    return loadDisk(layout.root, volatileFiles, layout.mounts)
  } catch (cause) {
    const { code, path = '' } = cause as NodeJS.ErrnoException
    if (code !== 'EACCES') throw cause
    throw new IncompleteError(
      `${escapeLine(`${layout.toInner(path)}`)} is not readable, so its crash states cannot be built. Make it readable, run as ` +
        `root, or, if it need not survive a power failure, add ${quoteOption('volatile', basename(path))}`,
      { cause },
    )
  }
}

async function wasRefusedRing(run: TracedRun): Promise<boolean> {
  let wasRefused = false
  await run.forEachCall((call) => {
    wasRefused ||= isRefusedRing(call)
  })
  return wasRefused
}

class TraceFollower {
  readonly recorder: Recorder<number>
  readonly outside: OutsideEffects
  /** Taken from the trace, because reopening /dev/stdout truncates the output file. */
  readonly prints: Print[] = []
  readonly interrupted = new InterruptedCalls()
  /** Whether a write to the data contained the absolute path of the workspace. */
  hasWrittenRoot = false
  readonly #root: string
  readonly #outputPath: string
  /** The length of the output up to its last line break. What follows has no line end to wait for. */
  readonly #terminatedBytes: number
  readonly #budget = new Budget()
  #printedBytes = 0
  #partialLine = Buffer.alloc(0)

  constructor(layout: Layout, options: SyscallReplayerOptions) {
    this.recorder = new Recorder(options, () => this.#printedBytes)
    this.recorder.phase = 'the workload'
    this.outside = new OutsideEffects(layout)
    this.#root = layout.root
    this.#outputPath = join(layout.root, outputName)
    const { size } = statSync(this.#outputPath)
    this.#budget.spend(size, 'bytes written', 'the standard output', size)
    this.#terminatedBytes = readFileSync(this.#outputPath).lastIndexOf('\n') + 1
  }

  /** The number of changes and syncs so far. */
  get step(): number {
    return this.recorder.points.length - this.prints.length
  }

  apply(call: TracedCall): void {
    const { name, args, result } = call
    const path = this.recorder.apply(call)
    this.outside.apply(call)
    this.interrupted.apply(call, path)
    if (path !== undefined && syscallEffects.get(name) === 'write')
      this.hasWrittenRoot ||= parseTracedBytes(args[1]).includes(this.#root)
    const isPolledRing = name === 'io_uring_setup' && /SETUP_SQPOLL/.test(`${args}`) && !isRefusedRing(call)
    if (name === 'io_uring_enter' || isPolledRing) this.recorder.replayer.unsupported ??= 'uses io_uring'
    const target = /write|sendfile/.test(name) ? 0 : /splice|copy/.test(name) ? 2 : -1
    if (Number(result) > 0 && parseDescriptorPath(args[target]) === this.#outputPath) this.#print(call)
  }

  #print({ thread, name, args, result }: TracedCall): void {
    const { recorder, prints } = this
    this.#budget.spend(1, 'system calls', 'the standard output')
    if (syscallEffects.get(name) !== 'write') recorder.replayer.unsupported ??= `prints with ${name}`
    const text = Buffer.concat([this.#partialLine, parseTracedBytes(args[1]).subarray(0, Number(result))])
    // A program may print a line in several writes. It acknowledges only with the last.
    const isPastLastLine = this.#printedBytes + text.length >= this.#terminatedBytes
    const bytes = isPastLastLine ? text : text.subarray(0, text.lastIndexOf('\n') + 1)
    this.#partialLine = text.subarray(bytes.length)
    if (bytes.length === 0) return
    prints.push({ thread, bytes, step: this.step })
    this.#printedBytes += bytes.length
    recorder.mark('acknowledgement', `${this.#printedBytes} bytes printed`)
    recorder.addPoint('printed', true)
  }
}

function containsText(disk: DiskState, text: string): boolean {
  for (const { node } of disk.paths())
    for (const [, block] of disk.contentOf(node)?.blocks() ?? []) if (block.includes(text)) return true
  return false
}

function listLinkTargets(disk: DiskState, layout: Layout): string[] {
  return Array.from(disk.paths()).flatMap(({ path, node }) => {
    const content = disk.contentOf(node)
    return content instanceof SymbolicLink ? resolveLinks(content.resolve(layout, path)) : []
  })
}

const describeLeftovers = (role: string, names: readonly string[]): string =>
  `the ${role} left ${names.join(', ')} running, which was stopped. ` +
  'Each command must start the processes that it needs, and should wait for them or stop them'
