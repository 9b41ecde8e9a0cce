/**
 * Entry point of the child process that hosts a store. Reads one run request per line from stdin and writes
 * events to file descriptor 3. The writes are synchronous, so no event is lost when the process is killed.
 */
import { spawnSync } from 'node:child_process'
import { writevSync } from 'node:fs'
import { dirname } from 'node:path'
import { createInterface } from 'node:readline'
import { type Kind, loadSubject } from '../core/adapter.ts'
import { recorded, type StepChoices } from '../core/draw.ts'
import { type Event, isClose, isHang } from '../core/oracle.ts'
import { runningCommands } from '../core/processes.ts'
import { drawScript, Run, type RunOptions } from '../core/run.ts'
import type { AnySubject } from '../core/subject.ts'
import { reportUncaughtErrors } from '../core/uncaught-error.ts'
import type { AimedFault } from '../intercept/aim.ts'
import { takeStacks } from '../intercept/call-stacks.ts'
import { startRecording } from '../intercept/node-fs.ts'
import { watchForUnseenCode } from '../intercept/unseen-code.ts'
import { WrittenPaths } from '../intercept/written-paths.ts'
import type { TracedCall } from '../trace/traced-call.ts'
import { type Leftover, Leftovers } from './leftovers.ts'
import { readAnswerSync } from './pauses.ts'

export interface RunRequest extends Omit<RunOptions, 'onEvent' | 'kill' | 'isBusy' | 'tick'> {
  readonly directory: string
  readonly steps: readonly StepChoices[]
  /** Whether crashes in the history kill the process. Default: simulate them and reopen the store. */
  readonly killsOnCrash?: boolean
  /** Crashes instead of starting this step, unless a call has thrown. */
  readonly crashAt?: number | undefined
  /** Kills the process just before or just after one close of the store. `nth` counts the closes from 1. */
  readonly killsAtClose?: { readonly nth: number; readonly when: 'before' | 'after' } | undefined
  /** After every so many steps, the child sends `pausing`, and learns whether to skip to the last step. */
  readonly stepsPerPause?: number | undefined
  /** Limits the size of all files during one step, which cuts a write short. */
  readonly sizeLimit?: { readonly at: number; readonly bytes: number } | undefined
  /** A fault for the `node` recorder to inject. */
  readonly fault?: AimedFault | undefined
}

type Opened = Extract<Event, { kind: 'opened' }>

/** The last message of a run. */
export interface Finished {
  readonly kind: 'finished'
  /** The failpoint hit count of each step. */
  readonly hits: readonly number[]
  readonly leftover: Leftover | undefined
  /** The files outside the recorded directory that the `node` recorder has seen the store write. */
  readonly outsidePaths: readonly string[]
}

/** A message to the parent. */
export type ChildMessage =
  | Exclude<Event, Opened>
  /** `replyChannels` has the paths to which line protocol programs write their replies. */
  | (Opened & { readonly replyChannels: readonly string[] })
  | Finished
  | { readonly kind: 'opening' }
  /** The child has made this many steps, and waits for an answer. See {@link RunRequest.stepsPerPause}. */
  | { readonly kind: 'pausing'; readonly stepCount: number }
  /** The history has ended, and the store is about to be closed. */
  | { readonly kind: 'closing' }
  /** The store threw while opening, executing a call or being read. */
  | { readonly kind: 'threw'; readonly name: string; readonly message: string }
  /** The `node` recorder has seen a call. `data` is the call's `data`, in base64. */
  | { readonly kind: 'called'; readonly call: TracedCall; readonly data: string | undefined }
  /** The store runs code that the `node` recorder cannot see. `activity` completes "the store ...". */
  | { readonly kind: 'unseen'; readonly activity: string }
  /** The way in which a fault was injected has had an effect that the real fault lacks. */
  | { readonly kind: 'misfired' }

/** After a fault, a store may never finish closing. Its process is then not worth reusing. */
const faultedCloseMs = 1000

const realPid = process.pid
let request: RunRequest
let hasThrown = false
let hasHung = false
let closes = 0
let unseenActivity: string | undefined

// A store may write its PID to a lock file, and a copy of its files may be recovered while this process is
// still running. Use a PID above the kernel's maximum so that recovery considers the lock stale.
Object.defineProperty(process, 'pid', { value: 2 ** 22 + process.pid })

reportUncaughtErrors()

const [kind, adapterUrl = '', role] = process.argv.slice(2)
const isRecorded = role !== undefined
const reportNativeModules = isRecorded ? watchForUnseenCode(reportUnseen) : undefined
if (role === 'stacks') takeStacks()
const writtenPaths = isRecorded ? new WrittenPaths() : undefined
const leftovers = new Leftovers()
const subject = await loadSubject(kind as Kind, adapterUrl)

function send(message: ChildMessage): void {
  // Encode an `undefined` return value as `null`, because JSON would drop the key.
  const text = JSON.stringify(message, (key, value) => (key === 'returned' ? (value ?? null) : value))
  // Two buffers force a `writev` system call, which few stores use.
  const write = () => writevSync(3, [Buffer.from(text), Buffer.from('\n')])
  try {
    write()
  } catch {
    // An injected error can hit this write instead of the store's. It fires only once, so retry.
    write()
  }
}

function reportUnseen(activity: string): void {
  if (unseenActivity === undefined) send({ kind: 'unseen', activity })
  unseenActivity ??= activity
}

function sendCall({ data, ...call }: TracedCall): void {
  send({ kind: 'called', call, data: data?.toString('base64') })
}

function onEvent(event: Event): void {
  const { sizeLimit, killsAtClose } = request
  hasHung ||= isHang(event)
  if (isClose(event)) closes += 1
  const hasClosed = event.kind === 'reopening' || event.kind === 'excused'
  if (closes === killsAtClose?.nth && (killsAtClose.when === 'before' || hasClosed)) kill()
  if (event.kind === 'started' && event.at === sizeLimit?.at) limitFileSize(sizeLimit.bytes)
  if (event.kind === 'started' && event.at - 1 === sizeLimit?.at) limitFileSize('unlimited')
  send(
    event.kind === 'opened'
      ? { ...event, replyChannels: [...runningCommands.values()].filter(Boolean) }
      : event,
  )
}

/**
 * Sets the store's file size limit (`RLIMIT_FSIZE`) to simulate a full disk. Unlike a full disk, the limit
 * also raises SIGXFSZ. Exit hooks treat that signal as fatal, so it is hidden from the store's listeners.
 */
function limitFileSize(bytes: number | 'unlimited'): void {
  if (bytes !== 'unlimited') hideSignal('SIGXFSZ')
  for (const command of runningCommands.keys())
    command.once('exit', (_, signal) => signal === 'SIGXFSZ' && send({ kind: 'misfired' }))
  const pids = runningCommands.size > 0 ? Array.from(runningCommands.keys(), ({ pid }) => pid) : [realPid]
  for (const pid of pids) spawnSync('prlimit', [`--fsize=${bytes}:`, `--pid=${pid}`], { stdio: 'ignore' })
}

/** Keeps `signal` from the store's listeners, including those that it adds later. */
function hideSignal(signal: NodeJS.Signals): void {
  const ignore = () => undefined
  const removeOthers = () => {
    for (const listener of process.listeners(signal)) if (listener !== ignore) process.off(signal, listener)
  }
  // Without any listener, the signal would end the process.
  process.on(signal, ignore)
  removeOthers()
  process.on('newListener', (name: unknown) => name === signal && queueMicrotask(removeOthers))
}

/** Kills the store. It spares the process group, so that strace writes the end of the trace. */
function kill(): never {
  for (const command of runningCommands.keys()) command.kill('SIGKILL')
  process.kill(realPid, 'SIGKILL')
  throw new Error('The process survived SIGKILL')
}

/** Sends any error from `body` to the parent and rethrows it. Events carry only the error's name. */
async function reportErrors<T>(body: () => T | PromiseLike<T>): Promise<T> {
  try {
    return await body()
  } catch (error) {
    const { name, message } = error as Error
    hasThrown = true
    send({ kind: 'threw', name, message })
    throw error
  }
}

const reportingSubject: AnySubject = {
  ...subject,
  open: (directory, failpoints) =>
    reportErrors(async () => {
      send({ kind: 'opening' })
      const storage = await subject.open(directory, failpoints)
      return {
        perform: (call, onDurablePart) => reportErrors(() => storage.perform(call, onDurablePart)),
        observe: () => reportErrors(() => storage.observe()),
        ...(storage.durable && { durable: () => storage.durable?.() ?? 0 }),
        close: () => reportErrors(() => storage.close()),
        simulateCrash: () => storage.simulateCrash(),
      }
    }),
}

for await (const line of createInterface({ input: process.stdin })) {
  request = JSON.parse(line) as RunRequest
  hasThrown = false
  closes = 0
  const { directory, from = 0, killsOnCrash, crashAt, fault, stepsPerPause } = request
  let { steps } = request
  if (unseenActivity !== undefined) send({ kind: 'unseen', activity: unseenActivity })
  leftovers.startHistory()
  writtenPaths?.startHistory()
  const recording = isRecorded ? startRecording(dirname(directory), fault, sendCall) : undefined
  let closeTimer: NodeJS.Timeout | undefined
  const run = new Run(reportingSubject, directory, {
    ...request,
    onEvent,
    kill: killsOnCrash ? kill : undefined,
    isBusy: recording?.isBusy,
    tick: recording?.tick,
  })
  const script = drawScript(subject, (at) => {
    const stepCount = at - from
    if (stepsPerPause && stepCount > 0 && stepCount < steps.length && stepCount % stepsPerPause === 0) {
      send({ kind: 'pausing', stepCount })
      if (readAnswerSync()) steps = [...steps.slice(0, stepCount), ...steps.slice(-1)]
    }
    if (at === crashAt && !hasThrown) kill()
    const step = steps[stepCount]
    if (step !== undefined) return recorded(step)
    send({ kind: 'closing' })
    if (fault !== undefined) closeTimer = setTimeout(kill, faultedCloseMs)
    return undefined
  })
  const { hits } = await run.execute(script)
  clearTimeout(closeTimer)
  const leftover = hasHung ? 'a call that hangs' : await leftovers.endHistory()
  recording?.stop()
  const outsidePaths = writtenPaths?.listOutside(dirname(directory)) ?? []
  reportNativeModules?.()
  send({ kind: 'finished', hits, leftover, outsidePaths })
}
// Exit explicitly, because the store may have leaked timers or handles.
process.exit()
