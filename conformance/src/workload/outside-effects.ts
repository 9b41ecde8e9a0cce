/** Collects what a traced command does outside its workspace. */
import { lstatSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { tmpfsPath } from '../core/cleanup.ts'
import { escapeLine, quoteOption } from '../core/terminal.ts'
import { isWithin, type Layout } from '../trace/layout.ts'
import { ProcessTable } from '../trace/process-table.ts'
import { syscallEffects } from '../trace/syscall-replayer.ts'
import { parseDescriptorPath, parseTracedBytes, type TracedCall } from '../trace/traced-call.ts'
import { resolveLinks } from './workspace.ts'

/** The calls, other than `open`, that show whether a name exists. */
export const lookupCalls: readonly string[] = [
  'stat',
  'lstat',
  'newfstatat',
  'statx',
  'access',
  'faccessat',
  'faccessat2',
  'readlink',
  'readlinkat',
  'getdents64',
]

export class OutsideEffects {
  readonly #layout: Layout
  readonly #processes = new ProcessTable()
  /** Whether each changed path received data. Otherwise it was only created or removed, or is shared memory. */
  readonly #changes = new Map<string, boolean>()
  /** The paths whose first change removed them, so that they existed before the command. */
  readonly #removed = new Set<string>()
  readonly #createdDirectories = new Set<string>()
  readonly #lookups = new Set<string>()
  readonly #listedDirectories = new Set<string>()
  readonly #ports = new Set<string>()

  constructor(layout: Layout) {
    this.#layout = layout
  }

  apply(call: TracedCall): void {
    this.#processes.apply(call)
    const { name, args, result } = call
    if (result === undefined) return
    const effect = syscallEffects.get(name)
    const paths = () => this.#processes.pathArguments(call)
    if (name === 'getdents64') this.#listedDirectories.add(parseDescriptorPath(args[0]) ?? '')
    else if (effect === 'open' || lookupCalls.includes(name)) this.#lookups.add(paths()[0] ?? '/')
    if (result.startsWith('-')) return
    if (effect === 'remove' || effect === 'rename') this.#remove(paths()[0])
    if (effect === 'makeDirectory') this.#createdDirectories.add(resolveParent(paths()[0] ?? '/'))
    if (name === 'bind') this.#bind(call)
    else if (effect === 'write' || name === 'sendfile' || args[1]?.endsWith('FICLONE'))
      this.#add(parseDescriptorPath(args[0]), true)
    else if (name === 'copy_file_range' || name === 'splice') this.#add(parseDescriptorPath(args[2]), true)
    else if (effect === 'resize' || effect === 'allocate')
      this.#addUnlessMemory(paths()[0] ?? parseDescriptorPath(args[0]))
    else if (effect === 'map' && args[2]?.includes('PROT_WRITE') && args[3]?.includes('MAP_SHARED'))
      this.#addUnlessMemory(parseDescriptorPath(args[4]))
    else if (effect === 'rename' || effect === 'link') this.#add(paths()[1], true)
    else if (effect === 'open' && (name === 'creat' || /O_CREAT|O_TRUNC/.test(args.join())))
      this.#add(parseDescriptorPath(result), false)
    else if (effect === 'makeDirectory' || effect === 'symlink') this.#add(paths()[0], false)
  }

  /** Notes a file that has received data, without the call that wrote it. */
  addData(path: string): void {
    this.#add(path, true)
  }

  /**
   * Returns the paths whose changes could matter after a crash. Call it before the workspace is removed.
   *
   * @param linked The outside targets of symbolic links in the workspace. There every change matters.
   *   Elsewhere only data does, and only if it was not a temporary file.
   */
  findData(linked: readonly string[], volatileFiles: readonly string[]): string[] {
    const changes = this.#listChanges().filter(({ path, hasData }) => {
      if (this.#isVolatile(path, volatileFiles)) return false
      if (linked.some((target) => isWithin(path, target))) return true
      const stats = hasData ? statSync(path, { throwIfNoEntry: false }) : undefined
      return stats?.isFile() || stats?.isDirectory()
    })
    return changes.map(({ path }) => path)
  }

  /**
   * Lists the markers: outside paths that the command created or changed and that still exist, and those that
   * existed before and that it removed. A checker could learn from their presence how far the workload got.
   */
  listMarkers(volatileFiles: readonly string[]): string[] {
    const removed = new Set(Array.from(this.#removed, resolveParent))
    return this.#listChanges()
      .map(({ path }) => path)
      .filter((path) => !this.#isVolatile(path, volatileFiles))
      .filter((path) => removed.has(path) || lstatSync(path, { throwIfNoEntry: false }) !== undefined)
  }

  /** Returns the markers that the command looked for. One that it also changed is taken to be a lock. */
  findConsulted(markers: readonly string[]): string[] {
    if (markers.length === 0) return []
    const changed = new Set(this.listResources())
    const lookups = [...this.#lookups].flatMap((path) => [path, resolveParent(path)])
    const isConsulted = (marker: string): boolean =>
      this.#listedDirectories.has(dirname(marker)) || lookups.some((path) => isWithin(path, marker))
    return markers.filter((marker) => !changed.has(marker) && isConsulted(marker))
  }

  /** Lists the paths and ports that another run of the command might use at the same time. */
  listResources(): string[] {
    return [...this.#listChanges().map(({ path }) => path), ...this.#ports]
  }

  #listChanges(): { readonly path: string; readonly hasData: boolean }[] {
    const changes = Array.from(this.#changes, ([path, hasData]) => ({ path: resolveParent(path), hasData }))
    return changes.filter(({ path }) => this.#layout.toInner(path) === undefined && !isCache(path))
  }

  #add(path: string | undefined, hasData: boolean): void {
    if (path?.startsWith('/') && !isPseudoFile(path))
      this.#changes.set(path, hasData || this.#changes.get(path) === true)
  }

  #remove(path: string | undefined): void {
    if (path !== undefined && !this.#changes.has(path)) this.#removed.add(path)
    this.#add(path, false)
  }

  /**
   * Checks whether `volatileFiles` covers `path`. A plain name matches the file itself, or a parent directory
   * that the command created. It does not match a parent that already existed, or else `tmp` would exempt all
   * of /tmp.
   */
  #isVolatile(path: string, volatileFiles: readonly string[]): boolean {
    const directories = [...this.#createdDirectories].filter((directory) => isWithin(path, directory))
    const names = [path, ...directories].map((item) => basename(item))
    return volatileFiles.some(
      (name) => names.includes(name) || (name.startsWith('/') && isWithin(path, resolveLinks(name))),
    )
  }

  #addUnlessMemory(path: string | undefined): void {
    this.#add(path, dirname(path ?? '') !== tmpfsPath)
  }

  #bind({ thread, args: [, address = ''] }: TracedCall): void {
    const [, port = '0'] = /htons\((\d+)\)/.exec(address) ?? []
    const socket = parseTracedBytes(address).toString()
    if (port !== '0') this.#ports.add(`port ${port}`)
    else if (address.includes('sun_path=@')) this.#ports.add(`@${socket}`)
    else if (address.includes('sun_path='))
      this.#add(resolve(this.#processes.directoryOf(thread), socket), false)
  }
}

const resolveParent = (path: string): string => join(resolveLinks(dirname(path)), basename(path))

const isPseudoFile = (path: string): boolean => /^\/(dev\/(?!shm\/)|proc\/|sys\/|memfd:)/.test(path)

/** Language runtimes fill these caches by themselves, and work without them. */
const isCache = (path: string): boolean =>
  path.split('/').includes('__pycache__') ||
  isWithin(path, process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'))

/**
 * Explains why changes outside the data directories make a test incomplete. The next run may choose other names, so
 * the advice names the nearest directories that the workload did not create.
 */
export function describeOutsideData(paths: readonly string[], markers: readonly string[]): string {
  const changed = new Set([...paths, ...markers])
  const directoryOf = (path: string): string => (changed.has(path) ? directoryOf(dirname(path)) : path)
  const options = new Set(paths.map((path) => quoteOption('volatile', directoryOf(path))))
  return (
    `the workload changed ${escapeLine(`${paths[0]}`)}, outside its data directories. Move it into the working directory, or ` +
    'into a new, empty directory that you name with --data. If nothing there has to survive a power failure, ' +
    `add ${[...options].join(' ')}`
  )
}
