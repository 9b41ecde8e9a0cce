/** Names files by their role, so that sites and findings do not depend on the names that one run chose. */
import { posix } from 'node:path'
import type { ChangeOrigin, DiskChange } from 'holdfast/internal/disk'

const variableParts = [
  /(?<=te?mp)[.\w-]\w{5,}/, // A suffix of "tmp", which error messages may quote.
  /[\da-fA-F]{8}(-[\da-fA-F]{4}){3}-[\da-fA-F]{12}/, // A UUID.
  /\b[\da-f]*\d[\da-f-]*\b/, // Hexadecimal words. Requiring a digit spares names such as "db".
  /[\da-fA-F]{8,}/,
  /\d+/,
]
const variablePart = new RegExp(variableParts.map(({ source }) => source).join('|'), 'g')

/** Replaces the numbers, hashes and UUIDs in a path or a message with `#`. */
export const maskNumbers = (text: string): string => text.replaceAll(variablePart, '#')

/** What became of a name that the program created. */
interface Fate {
  /** Whether the creation would have failed if the name existed, as in `mkstemp` and `mkdtemp`. */
  readonly isExclusive: boolean
  /** The last component of the path to which it was renamed or linked. */
  readonly destination?: string
  readonly isGone: boolean
}

/**
 * No pattern tells `sedqwerty` from `manifest`, so a temporary name is recognized by what becomes of it:
 *
 *     created, then renamed or linked     sedAbCdEf          <temporary for f>
 *     created exclusively, then removed   sortAbCdEf         <temporary>
 *     created otherwise, then removed     db-journal         db-journal
 *     too short to be random              f.new              f.new
 *     one of a series that goes on        segment-1          segment-#
 *     one of several that stay            msg.Ab3dEf         <random name>
 *
 * A role depends on later system calls, so ask for it only after the recording has ended.
 */
export class FileRoles {
  /** The roles in a run of the same history without a fault. They name the files that a fault abandoned. */
  baseline: FileRoles | undefined
  readonly #fates: Map<string, Fate>
  /** The paths that this run created, in order. */
  readonly #created: string[] = []
  /** Directories that are named after the start of a hash, such as git's `objects/ab`. */
  readonly #hashPrefixes: Set<string>
  readonly #roles = new Map<string, string>()
  #lastingPatterns: Set<string> | undefined
  #randomNames: Set<string> | undefined

  /** @param origin The roles in the run whose files this one starts from. */
  constructor(origin?: FileRoles) {
    this.#fates = new Map(origin ? origin.#fates : [])
    this.#hashPrefixes = new Set(origin ? origin.#hashPrefixes : [])
  }

  /** Follows a change to a directory. `args` are the arguments of its system call. */
  observe({ operation, path, newPath: target }: ChangeOrigin, args: readonly string[]): void {
    this.#roles.clear()
    this.#lastingPatterns = undefined
    this.#randomNames = undefined
    const [, prefix] = /^((?:.*\/)?[\da-f]{2})\/[\da-f]{30,}$/.exec(target ?? path) ?? []
    if (prefix !== undefined) this.#hashPrefixes.add(prefix)
    if (operation === 'creation' || operation === 'mkdir' || operation === 'symlink') {
      const isExclusive = operation !== 'creation' || args.some((flags) => flags.includes('O_EXCL'))
      this.#fates.set(path, { isExclusive, isGone: false })
      this.#created.push(path)
      return
    }
    const fate = this.#fates.get(path)
    if (fate === undefined) return
    const isGone = operation !== 'link' && !args.some((flags) => flags.includes('RENAME_EXCHANGE'))
    this.#fates.set(path, { ...fate, isGone, ...(target && { destination: posix.basename(target) }) })
  }

  /** Returns the name that all files with the role of `path` share, such as `store/#.wal`. */
  ofPath(path: string): string {
    let role = this.#roles.get(path)
    if (role !== undefined) return role
    const at = path.lastIndexOf('/')
    const name = this.#specialName(path) ?? maskNumbers(path.slice(at + 1))
    role = at < 0 ? name : `${this.ofPath(path.slice(0, at))}/${name}`
    this.#roles.set(path, role)
    return role
  }

  /** Describes a change without its offsets, as in `write to store/#.wal`. */
  ofChange({ kind, origin }: DiskChange, action: 'write to' | 'resize of' = 'write to'): string {
    const { operation, path, newPath } = origin
    if (kind !== 'name') return `${action} ${this.ofPath(path)}`
    return `${operation} of ${this.ofPath(path)}${newPath === undefined ? '' : ` to ${this.ofPath(newPath)}`}`
  }

  #specialName(path: string): string | undefined {
    const { baseline } = this
    if (this.#hashPrefixes.has(path)) return '#'
    if (baseline === undefined) return this.#temporaryName(path)
    if (baseline.#fates.has(path)) return baseline.#specialName(path)
    // Up to the fault, both runs create their files in the same order.
    const twin = baseline.#created[this.#created.indexOf(path)]
    const isAbandoned = this.#fates.get(path)?.destination === undefined
    return twin !== undefined && isAbandoned && mayBeRandom(posix.basename(path))
      ? baseline.#temporaryName(twin)
      : this.#temporaryName(path)
  }

  /**
   * Finds the random names among the files that were created exclusively and still exist. A template such as
   * that of `mkstemp` yields names of equal length, so the names are grouped by directory and length. A group
   * is random if its names differ in more than their numbers, and at least one of them looks random. The
   * others may look like ordinary words by chance.
   */
  #findRandomNames(): Set<string> {
    const lasting = [...this.#fates].filter(([, { isExclusive, isGone }]) => isExclusive && !isGone)
    const series = Map.groupBy(
      lasting.map(([path]) => path),
      (path) => `${posix.dirname(path)} ${path.length}`,
    )
    const isRandom = (paths: readonly string[]): boolean =>
      new Set(paths.map(maskNumbers)).size > 1 && paths.some((path) => looksRandom(posix.basename(path)))
    return new Set([...series.values()].filter(isRandom).flat())
  }

  #temporaryName(path: string): string | undefined {
    const fate = this.#fates.get(path)
    if (fate === undefined) return undefined
    if (!fate.isGone) {
      this.#randomNames ??= this.#findRandomNames()
      return this.#randomNames.has(path) ? '<random name>' : undefined
    }
    const { destination, isExclusive } = fate
    if (destination === undefined && !isExclusive) return undefined
    if (!mayBeRandom(posix.basename(path), destination)) return undefined
    this.#lastingPatterns ??= new Set(
      [...this.#fates].filter(([, { isGone }]) => !isGone).map(([lasting]) => maskNumbers(lasting)),
    )
    if (this.#lastingPatterns.has(maskNumbers(path))) return undefined
    return destination === undefined ? '<temporary>' : `<temporary for ${maskNumbers(destination)}>`
  }
}

/** `mkstemp` draws six characters, and other generators more. {@link maskNumbers} handles plain numbers. */
const mayBeRandom = (name: string, destination = ''): boolean =>
  name.match(/\w{6,}/g)?.some((word) => /[^\da-f]/.test(word) && !destination.includes(word)) ?? false

/** Whether a long word mixes cases or digits as ordinary names rarely do. */
const looksRandom = (name: string): boolean =>
  name.match(/\w{6,}/g)?.some((word) => /[a-z\d][A-Z]|[A-Z]{2}[a-z]|\d[g-z]/.test(word)) ?? false
