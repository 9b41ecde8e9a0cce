/**
 * Records what each database of an environment is, and detects outdated pages.
 *
 * LMDB leaves the previous copies of a page in the file, and their values have valid checksums. So a damaged page
 * number could bring back an earlier state of a log, with an earlier vote. Each commit of a log therefore has a
 * commit sequence number, which counts up, and is written into trees that must agree:
 *
 *     meta page ──> root database ──> marker     the last sequence number
 *                                 ──> a log      its bounds have the sequence number of its last commit
 *                                 ──> catalog    the last sequence number, and that of each log
 *
 * The marker and the catalog are the first and the last key of the root database. They share a page only if it is
 * the root page, which `checkDataFile` compares with the meta page.
 *
 * The catalog maps the name of each database, including its own, to a frame with this payload:
 *
 *     u8   kind: an index into `databaseKinds`
 *     u8   1 if the database may hold garbage (see collector.ts), otherwise 0
 *     u64  sequence number
 */

import { randomBytes } from 'node:crypto'
import { decodeFrame, encodeFrame, readU64, writeU64 } from '../../base/codec/index.ts'
import type { LockContent } from '../../base/files/index.ts'
import { CorruptionError } from '../../base/index.ts'
import { LmdbDatabase } from './database.ts'
import { type EnvironmentKind, environmentIdBytes, readMarker, writeMarker } from './marker.ts'
import { catalogName, type NativeRoot, openNamed } from './native.ts'

/** A removed log no longer exists, but its database stays until the collector has emptied it. */
const databaseKinds = ['catalog', 'application', 'log', 'removed log'] as const
export type DatabaseKind = (typeof databaseKinds)[number]

export interface CatalogRecord {
  readonly kind: DatabaseKind
  readonly hasGarbage: boolean
  readonly commitSequence: number
}

/** The catalog of an environment. Change it only inside a transaction. */
export class Catalog {
  readonly environmentKind: EnvironmentKind
  readonly environmentId: string
  readonly #root: NativeRoot
  /** Missing until the first transaction. */
  #database: LmdbDatabase | undefined
  #lastCommitSequence: number

  /**
   * Validates the marker and the last sequence number. Throws like {@link readMarker}.
   *
   * @param kindIfNew The kind of an environment that has no transaction yet.
   */
  constructor(directory: string, root: NativeRoot, lock: LockContent, kindIfNew: EnvironmentKind) {
    const marker = readMarker(directory, root, lock)
    this.environmentKind = marker?.kind ?? kindIfNew
    this.environmentId = marker?.id ?? randomBytes(environmentIdBytes).toString('hex')
    this.#root = root
    this.#database = this.#open(false)
    const found = this.get(catalogName)?.commitSequence
    if (found !== marker?.commitSequence) {
      const detail = `the marker has the commit sequence number ${marker?.commitSequence ?? 'none'}, but the last one is ${found ?? 'missing'}`
      throw new CorruptionError({ log: directory }, detail)
    }
    this.#lastCommitSequence = found ?? 0
  }

  /** Returns a sequence number that is higher than all earlier ones. */
  nextCommitSequence(): number {
    return ++this.#lastCommitSequence
  }

  /** Gives the current transaction a sequence number of its own, after all others in it. */
  advance(): void {
    const commitSequence = this.nextCommitSequence()
    this.#database ??= this.#open(true)
    this.set(catalogName, { kind: 'catalog', hasGarbage: false, commitSequence })
    writeMarker(this.#root, { kind: this.environmentKind, id: this.environmentId, commitSequence })
  }

  set(name: string, { kind, hasGarbage, commitSequence }: CatalogRecord): void {
    const [key, payload] = [Buffer.from(name), new Uint8Array(10)]
    payload[0] = databaseKinds.indexOf(kind)
    payload[1] = Number(hasGarbage)
    writeU64(payload, 2, commitSequence)
    this.#database?.put(key, encodeFrame(key, payload))
  }

  delete(name: string): void {
    this.#database?.remove(Buffer.from(name))
  }

  /** Returns `undefined` if the record is missing or damaged. If the database exists, that is corruption. */
  get(name: string): CatalogRecord | undefined {
    const key = Buffer.from(name)
    const stored = this.#database?.peek(key)
    const payload = stored && decodeFrame(key, stored).payload
    const kind = payload && databaseKinds[payload[0] ?? -1]
    return payload && kind && { kind, hasGarbage: payload[1] === 1, commitSequence: readU64(payload, 2) }
  }

  /** Returns the names whose records are intact and match `filter`, without that of the catalog. */
  names(filter: (record: CatalogRecord) => boolean): string[] {
    const range = { from: Uint8Array.of(0), to: Buffer.from(catalogName) }
    const keys = this.#database?.firstKeys(range, Number.POSITIVE_INFINITY) ?? []
    const names = keys.map((key) => String(Buffer.from(key)))
    return names.filter((name) => {
      const record = this.get(name)
      return record !== undefined && filter(record)
    })
  }

  /** Returns the number of databases that exist. LMDB's own count has no checksum, so this counts their records. */
  count(): number {
    return this.names(({ kind }) => kind !== 'removed log').length
  }

  #open(create: boolean): LmdbDatabase | undefined {
    const opened = openNamed(this.#root, catalogName, create)
    return opened && new LmdbDatabase(opened, { beforeWrite: () => undefined })
  }
}
