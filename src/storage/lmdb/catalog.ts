/**
 * Detects outdated pages. LMDB leaves the previous copies of a page in the file, and their values have valid
 * checksums. So a damaged page number could bring back an earlier state of a log, with an earlier vote.
 *
 * Each commit of a log therefore has a stamp, which counts up, and is written into trees that must agree:
 *
 *     meta page ──> root database ──> marker            the last stamp
 *                                 ──> a log             its cursor has the stamp of its last commit
 *                                 ──> stamps database   the last stamp, and that of each log
 *
 * The marker and the stamps database are the first and the last key of the root database. They share a page only
 * if it is the root page, which `checkDataFile` compares with the meta page.
 */

import { decodeFrame, encodeFrame, readU64, writeU64 } from '../../base/codec/index.ts'
import type { LockContent } from '../../base/files/index.ts'
import { CorruptionError } from '../../base/index.ts'
import { LmdbDatabase } from './database.ts'
import { checkMarker, writeMarker } from './marker.ts'
import { type NativeRoot, openNamed, stampsName } from './native.ts'

/** The stamps of an environment. Change them only inside a transaction. */
export class Stamps {
  readonly #root: NativeRoot
  /** Missing until the first transaction, and in a view of an environment of version 1. */
  #database: LmdbDatabase | undefined
  #current: number

  /** Validates the marker and the last stamp. Throws like {@link checkMarker}. */
  constructor(directory: string, root: NativeRoot, lock: LockContent) {
    const expected = checkMarker(directory, root, lock)
    this.#root = root
    this.#database = this.#open(false)
    const found = this.get(stampsName)
    if (found !== expected) {
      const detail = `the marker has stamp ${expected ?? 'none'}, but the last one is ${found ?? 'missing'}`
      throw new CorruptionError({ log: directory }, detail)
    }
    this.#current = found ?? 0
  }

  /** The last stamp that was issued. */
  get last(): number {
    return this.#current
  }

  /** Gives the current transaction a stamp of its own, after all others in it. */
  advance(): void {
    this.#database ??= this.#open(true)
    writeMarker(this.#root, this.set(stampsName))
  }

  /** Records that the current transaction changes the database `name`, and returns its new stamp. */
  set(name: string): number {
    const [key, payload] = [Buffer.from(name), new Uint8Array(8)]
    writeU64(payload, 0, ++this.#current)
    this.#database?.put(key, encodeFrame(key, payload))
    return this.#current
  }

  delete(name: string): void {
    this.#database?.remove(Buffer.from(name))
  }

  /** Returns `undefined` if the stamp is missing or damaged, which the stamp in the database then contradicts. */
  get(name: string): number | undefined {
    const key = Buffer.from(name)
    const stored = this.#database?.peek(key)
    const payload = stored && decodeFrame(key, stored).payload
    return payload && readU64(payload, 0)
  }

  /** Returns the names of the databases that have a stamp. */
  names(): string[] {
    const range = { from: Uint8Array.of(0), to: Buffer.from(stampsName) }
    const names = this.#database?.keys(range, Number.POSITIVE_INFINITY, (key) => String(Buffer.from(key)))
    return names?.filter((name) => this.get(name) !== undefined) ?? []
  }

  #open(create: boolean): LmdbDatabase | undefined {
    const opened = openNamed(this.#root, stampsName, create)
    return opened && new LmdbDatabase(opened, { beforeWrite: () => undefined })
  }
}
