/** Finds and stops all processes that a command has started, including daemons. Does nothing without `/proc`. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'

const pollMs = 10
/** SIGTERM comes first, because only a server itself can remove its shared memory and lock files. */
const pollsBeforeKill = 50
const maxPolls = 3000

interface ProcessStatus {
  readonly pid: number
  readonly name: string
  /** Its parent, its tracer and the leader of its session. */
  readonly relatives: readonly number[]
  readonly isMarked: boolean
}

/** Other systems have no `/proc`, and some sandboxes on Linux hide it. */
export const hasProcFiles: boolean = process.platform === 'linux' && existsSync('/proc/self')

/** Returns the IDs of all processes. */
export const listProcesses = (): number[] =>
  hasProcFiles ? readdirSync('/proc').map(Number).filter(Number.isInteger) : []

/**
 * The processes with a marker in their environment. Some servers overwrite their environment, so the family
 * also includes each member's children, the processes that it traces, and the session that it leads.
 */
export class ProcessFamily {
  readonly #marker: string
  readonly #strangers: ReadonlySet<number>
  /** Remembered, because a process loses its relatives when they exit. */
  readonly #members = new Set<number>()

  /**
   * @param marker An environment entry, as in `NAME=value`.
   * @param strangers Processes that need not be examined.
   */
  constructor(marker: string, strangers: readonly number[] = []) {
    this.#marker = marker
    this.#strangers = new Set([...strangers, process.pid])
  }

  /** Returns the members that are running. */
  #list(): ProcessStatus[] {
    const running = listProcesses().flatMap((pid) => (this.#strangers.has(pid) ? [] : this.#read(pid)))
    const members = this.#members
    for (let size = -1; size < members.size;) {
      size = members.size
      for (const { pid, isMarked, relatives } of running)
        if (isMarked || relatives.some((relative) => members.has(relative))) members.add(pid)
    }
    return running.filter(({ pid }) => members.has(pid))
  }

  /**
   * Stops the members, and waits until they are gone. Returns their names.
   *
   * @param leader A member that is spared, because it exits by itself once the others have.
   */
  async stop(leader: number): Promise<string[]> {
    this.#members.add(leader)
    const names = new Set<string>()
    for (const signalled of this.#signal(leader)) {
      for (const { name } of signalled) names.add(name)
      await setTimeout(pollMs)
    }
    return [...names]
  }

  /** Stops all members, and blocks until they are gone. */
  stopSync(): void {
    for (const _ of this.#signal()) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pollMs)
  }

  /** Yields the remaining members until there are none. The caller waits in between. */
  *#signal(spared?: number): Generator<ProcessStatus[]> {
    for (let polls = 0; polls < maxPolls; polls++) {
      const members = this.#list().filter(({ pid }) => pid !== spared)
      if (members.length === 0) return
      if (polls === 0 || polls >= pollsBeforeKill)
        for (const { pid } of members) sendSignal(pid, polls === 0 ? 'SIGTERM' : 'SIGKILL')
      yield members
    }
  }

  /** Zombies do not count, because a container may have no process that reaps them. */
  #read(pid: number): ProcessStatus[] {
    const status = readProcessFile(pid, 'status')
    const field = (name: string): string => new RegExp(`^${name}:\\s*(\\S*)`, 'm').exec(status)?.[1] ?? ''
    if (status === '' || (field('State') === 'Z' && Number(field('Threads')) <= 1)) return []
    const relatives = ['PPid', 'TracerPid', 'NSsid'].map((name) => Number(field(name)))
    const isMarked = readProcessFile(pid, 'environ').split('\0').includes(this.#marker)
    return [{ pid, name: field('Name'), relatives, isMarked }]
  }
}

/** Returns an empty string if the process has exited or belongs to another user. */
export function readProcessFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}

export function sendSignal(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal)
  } catch {
    // It has exited meanwhile.
  }
}
