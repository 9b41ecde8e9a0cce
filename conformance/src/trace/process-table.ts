/** Follows the state that the kernel keeps for each traced thread, and what a new thread inherits. */
import { posix } from 'node:path'
import { parseDescriptorPath, parseTracedBytes, parseTracedNumber, type TracedCall } from './traced-call.ts'

/** The calls that create a thread or a process. */
export const forkCalls: readonly string[] = ['clone', 'clone3', 'fork', 'vfork']

/** The argument that has the new file system user or group, by call. */
const identityArguments: Readonly<Record<string, number>> = {
  setuid: 0,
  setgid: 0,
  setfsuid: 0,
  setfsgid: 0,
  setreuid: 1,
  setregid: 1,
  setresuid: 1,
  setresgid: 1,
}

/** The calls that a trace needs for an exact table. Without them, all threads share their descriptors. */
export const processCalls: readonly string[] = [
  ...forkCalls,
  ...Object.keys(identityArguments),
  'umask',
  'exit',
  'exit_group',
]

/** A thread. `File` describes an open file. */
export interface Task<File> {
  /**
   * Shared by the threads of a process. Closed descriptors stay, because the trace shows the path of a
   * descriptor at each use, and the call that reuses its number replaces it.
   */
  readonly files: Map<string, File>
  /** Shared by the threads of a process, too. */
  readonly context: { directory: string | undefined; umask: number }
  uid: number
  gid: number
}

export class ProcessTable<File> {
  readonly #tasks = new Map<number, Task<File>>()
  /** The descriptors of threads whose creation is not in the trace. */
  readonly #firstFiles = new Map<string, File>()
  /** The working directory of threads that have not shown theirs. */
  #latestDirectory: string
  readonly #umask: number

  /** The arguments are the mask and the working directory of the first process. */
  constructor(umask = 0o022, directory = '/') {
    this.#latestDirectory = directory
    this.#umask = umask
  }

  taskOf(thread: number): Task<File> {
    const task = this.#tasks.get(thread) ?? {
      files: this.#firstFiles,
      context: { directory: undefined, umask: this.#umask },
      uid: process.geteuid?.() ?? 0,
      gid: process.getegid?.() ?? 0,
    }
    this.#tasks.set(thread, task)
    return task
  }

  /** The creation of a thread must be applied before the thread's own calls. */
  apply(call: TracedCall): void {
    const { thread, name, args } = call
    const task = this.taskOf(thread)
    if (args[0]?.startsWith('AT_FDCWD')) this.#changeDirectory(task, parseDescriptorPath(args[0]))
    if (name.startsWith('exit')) this.#tasks.delete(thread)
    const result = parseTracedNumber(call.result) ?? -1
    if (result < 0) return
    if (forkCalls.includes(name)) this.#tasks.set(result, inherit(task, args.join()))
    else if (name === 'umask') task.context.umask = Number.parseInt(args[0] ?? '', 8)
    else if (name.endsWith('chdir'))
      this.#changeDirectory(task, this.pathArguments(call)[0] ?? parseDescriptorPath(args[0]))
    else if (name in identityArguments) {
      const id = Number(args[identityArguments[name] ?? 0])
      if (id >= 0) task[name.endsWith('uid') ? 'uid' : 'gid'] = id
    }
  }

  /** Resolves the path arguments. Each may be relative to a directory descriptor that precedes it. */
  pathArguments({ thread, name, args }: TracedCall): string[] {
    if (/^p?(read(?!link)|write)/.test(name)) return []
    return args.flatMap((argument, at) => {
      if (!argument.startsWith('"') || (name.startsWith('symlink') && at === 0)) return []
      const directory = parseDescriptorPath(args[at - 1]) ?? this.directoryOf(thread)
      return posix.resolve(directory, parseTracedBytes(argument).toString())
    })
  }

  directoryOf(thread: number): string {
    return this.taskOf(thread).context.directory ?? this.#latestDirectory
  }

  #changeDirectory(task: Task<File>, path: string | undefined): void {
    if (path === undefined) return
    task.context.directory = path
    this.#latestDirectory = path
  }
}

/** A copied descriptor still shares its open file, and so its offset, with the original. */
const inherit = <File>(parent: Task<File>, flags: string): Task<File> => ({
  ...parent,
  files: /\bCLONE_FILES\b/.test(flags) ? parent.files : new Map(parent.files),
  context: /\bCLONE_FS\b/.test(flags) ? parent.context : { ...parent.context },
})
