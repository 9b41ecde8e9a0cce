/** Notices the files that a store writes through `node:fs` outside the recorded directory. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { resolve, sep } from 'node:path'
import { afterEachCall } from './after-each-call.ts'
import { isPath, isReadOnly, toText } from './system-calls.ts'

/** The functions that give a file new data, with the position of its path among their arguments. */
const writers = { open: 0, writeFile: 0, appendFile: 0, truncate: 0, copyFile: 1, rename: 1, link: 1 }

export class WrittenPaths {
  readonly #paths = new Set<string>()
  /** Opened for writing before the first history. A store may keep them open, and write to them at any time. */
  readonly #openedAtLoad = new Set<string>()
  #isLoading = true

  /** Must run before a store is loaded, because the store may keep references to the functions. */
  constructor() {
    for (const [name, at] of Object.entries(writers)) {
      const note = <T>(result: T, args: readonly unknown[]): T => {
        this.#note(name, args[at], args[1])
        return result
      }
      afterEachCall(fs, name, note)
      afterEachCall(fs, `${name}Sync`, note)
      afterEachCall(fs.promises, name, note)
    }
    syncBuiltinESMExports()
  }

  startHistory(): void {
    this.#isLoading = false
    this.#paths.clear()
  }

  listOutside(root: string): string[] {
    return [...this.#openedAtLoad, ...this.#paths].filter((path) => !path.startsWith(root + sep))
  }

  #note(name: string, path: unknown, flags: unknown): void {
    if (!isPath(path) || (name === 'open' && isReadOnly(flags))) return
    if (!this.#isLoading) this.#paths.add(resolve(toText(path)))
    // A loader's writes to its cache do not count.
    else if (name === 'open') this.#openedAtLoad.add(resolve(toText(path)))
  }
}
