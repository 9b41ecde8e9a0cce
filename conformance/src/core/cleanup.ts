/**
 * Removes the processes and files of a run, however it ends. A janitor process waits for this one to die.
 * Signal handlers would not do: they cannot run while a store blocks the event loop, they miss SIGKILL, and
 * they change how a test runner reacts to signals.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import type { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { ProcessFamily } from './process-family.ts'

/**
 * A directory of the user's, such as one named by `--data`, that the run fills and must restore afterwards.
 * Before the run, the directory was empty or did not exist.
 */
export interface Loan {
  readonly path: string
  /** The outermost directory that had to be created, if any. */
  readonly firstCreated: string | undefined
  readonly mode: number
  readonly uid: number
  readonly gid: number
}

export const tmpfsPath = '/dev/shm'

const variable = 'HOLDFAST_RUN'
const loans = new Set<Loan>()
/** A child process inherits the ID, and leaves the cleanup to its parent. */
let runId = process.env[variable]
let janitor: ChildProcess | undefined

function startRun(): string {
  const id = randomBytes(5).toString('hex')
  const child = spawn(process.execPath, [fileURLToPath(new URL('./janitor.js', import.meta.url)), id], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
    env: { ...process.env, NODE_OPTIONS: undefined, NODE_EXTRA_CA_CERTS: undefined },
  })
  const pipe = child.stdin as Socket
  // Without a janitor, a normal exit still cleans up.
  child.on('error', () => undefined).unref()
  pipe.on('error', () => undefined).unref()
  process.once('exit', () => {
    try {
      cleanUp(id, loans)
      child.kill('SIGKILL')
    } catch (error) {
      // Windows keeps the files that a store has left open until its process ends. Then the janitor removes them.
      if (process.platform !== 'win32') throw error
    }
  })
  janitor = child
  return id
}

function currentRunId(): string {
  runId ??= startRun()
  return runId
}

/** Returns the environment for a process that must not outlive the run. */
export const runEnvironment = (): NodeJS.ProcessEnv => ({
  // lmdb-js trusts unsynced commits until the kernel's boot ID changes, which a simulated power failure cannot do.
  LMDB_RESTORE: 'safe',
  ...process.env,
  [variable]: currentRunId(),
})

/** Makes every later child of this process part of the run, including those that an adapter starts. */
export function adoptChildren(): void {
  process.env[variable] = currentRunId()
}

/** Creates a directory in `parent` that does not outlive the run. `parent` is tmpfs or the system's default. */
export const createRunDirectory = (parent: string): string =>
  fs.realpathSync.native(fs.mkdtempSync(join(parent, `holdfast-${currentRunId()}`)))

/** Checks whether `path` lies in a directory that {@link createRunDirectory} has made. */
export const isInRunDirectory = (path: string): boolean => path.includes(`holdfast-${currentRunId()}`)

/** Runs `body` with the empty directory `path`, which is created if necessary. Then restores it. */
export async function withLoan<T>(path: string, body: () => Promise<T>): Promise<T> {
  const firstCreated = fs.mkdirSync(path, { recursive: true })
  const { mode, uid, gid } = fs.statSync(path)
  const loan = { path, firstCreated, mode, uid, gid }
  const tellJanitor = () => janitor?.stdin?.write(`${JSON.stringify([...loans])}\n`)
  loans.add(loan)
  tellJanitor()
  try {
    return await body()
  } finally {
    restore(loan)
    loans.delete(loan)
    tellJanitor()
  }
}

function restore({ path, firstCreated, mode, uid, gid }: Loan): void {
  // If the directory was replaced with a symbolic link, the link's target is not ours to empty.
  if (!fs.lstatSync(path, { throwIfNoEntry: false })?.isDirectory()) {
    removeTree(path)
    fs.mkdirSync(path, { recursive: true })
  }
  const stats = fs.statSync(path)
  if (stats.uid !== uid || stats.gid !== gid) fs.chownSync(path, uid, gid)
  if (stats.mode !== mode) fs.chmodSync(path, mode)
  for (const name of fs.readdirSync(path)) removeTree(join(path, name))
  if (firstCreated === undefined) return
  for (let at = path; at.startsWith(firstCreated) && fs.readdirSync(at).length === 0; at = dirname(at))
    fs.rmdirSync(at)
}

/** Removes a file or a tree, even if it has read-only directories. */
export function removeTree(path: string): void {
  const remove = () => fs.rmSync(path, { recursive: true, force: true, maxRetries: 3 })
  try {
    remove()
  } catch {
    makeWritable(path)
    remove()
  }
}

function makeWritable(path: string): void {
  if (!fs.lstatSync(path).isDirectory()) return
  fs.chmodSync(path, 0o700)
  for (const name of fs.readdirSync(path)) makeWritable(join(path, name))
}

/** Stops the processes of a run, and then removes its files. */
export function cleanUp(id: string, openLoans: Iterable<Loan>): void {
  new ProcessFamily(`${variable}=${id}`).stopSync()
  for (const loan of [...openLoans].reverse()) restore(loan)
  for (const parent of [tmpfsPath, tmpdir()].filter((path) => fs.existsSync(path)))
    for (const name of fs.readdirSync(parent))
      if (name.startsWith(`holdfast-${id}`)) removeTree(join(parent, name))
}
