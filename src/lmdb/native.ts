/**
 * lmdb-js, loaded when it is first used, and what is used of it. The types are our own: its declarations do not compile in a strict
 * project, and leave out some of what it takes and answers.
 */
import { closeSync, openSync } from 'node:fs'
import { createRequire } from 'node:module'
import { FeatureDisabledError } from '../base/index.ts'
import { addressSpaceMax } from './process-limits.ts'

/** A read transaction: everything is seen as of one moment. */
export interface NativeTransaction {
  done(): void
}

interface ReadOptions {
  readonly transaction?: NativeTransaction
}

interface KeysOptions extends ReadOptions {
  readonly start?: Uint8Array
  readonly end?: Uint8Array
  readonly limit?: number
  readonly reverse?: boolean
  readonly inclusiveEnd?: boolean
}

export interface NativeDatabase {
  /** Lends LMDB's own memory, until the next call. */
  getBinaryFast(key: Uint8Array, options?: ReadOptions): Uint8Array | undefined
  getKeys(options?: KeysOptions): Iterable<Uint8Array>
  /** False, and nothing is written, when `append` is asked for and the key is not above all others. */
  putSync(key: Uint8Array, value: Uint8Array, options?: { readonly append: boolean }): boolean
  removeSync(key: Uint8Array): boolean
  /** These two are done by a thread of lmdb-js, with the {@link NativeRoot.batch} that they are called in. */
  put(key: Uint8Array, value: Uint8Array): unknown
  remove(key: Uint8Array): unknown
  getStats(): NativeStats
}

/** Of one tree: its pages and how many keys it has. */
export interface NativeTree {
  readonly treeBranchPageCount: number
  readonly treeLeafPageCount: number
  readonly overflowPages: number
  readonly entryCount: number
}

interface NativeStats extends NativeTree {
  readonly root: NativeTree
  readonly free: NativeTree
  readonly pageSize: number
}

export interface NativeRoot extends NativeDatabase {
  readonly env: {
    info(): { readonly mapSize: number; readonly lastPageNumber: number; readonly lastTxnId: number }
  }
  openDB(options: { readonly name: string; readonly create: boolean }): NativeDatabase | undefined
  transactionSync(work: () => void): void
  /** What `work` puts and removes later is one transaction. Resolves when that is durable. */
  batch(work: () => void): Promise<unknown>
  useReadTransaction(): NativeTransaction
  close(): unknown
}

/** Keys and values are bytes, with no lmdb-js encoding between. */
const binary = { encoding: 'binary', keyEncoding: 'binary', cache: false } as const

/** A batch is handed over whole, and not whenever a turn of the event loop or a number of writes is over. */
const whole = { eventTurnBatching: false, batchStartThreshold: 2 ** 31 } as const

/** A larger file gets a larger map by itself. */
const mapBytes = 2 ** 34
const descriptorsMax = 6
/** Each may be open once. */
export const databasesMax = 1024

/**
 * Opens the environment in `directory`, for fully synced transactions alone. Measured on ext4: one that is not synced uses pages again
 * that the last synced meta page still needs, so that a loss of power takes what had been synced long before.
 * @throws {FeatureDisabledError} this host has no binary of lmdb, or limits the address space
 */
export function openRoot(directory: string, readOnly = false): NativeRoot {
  assertLimits(directory)
  const options = { path: directory, noSubdir: false, overlappingSync: false, maxDbs: databasesMax, ...whole }
  return load().open({ ...binary, ...options, mapSize: mapBytes, readOnly })
}

/** LMDB ends the process where it cannot map its file, and closes files of others where it runs out of descriptors. */
function assertLimits(directory: string): void {
  if (addressSpaceMax() !== Number.POSITIVE_INFINITY)
    throw new FeatureDisabledError(
      'lmdb',
      'Cannot open LMDB where the address space is limited: lift "ulimit -v"',
    )
  const spare: number[] = []
  try {
    while (spare.length < descriptorsMax) spare.push(openSync(directory, 'r'))
  } finally {
    for (const descriptor of spare) closeSync(descriptor)
  }
}

/** The database called `name`. `undefined`: it is not there, and `create` is false. */
export function openNamed(root: NativeRoot, name: string, create = false): NativeDatabase | undefined {
  return root.openDB({ ...binary, name, create })
}

/** The names of all databases, sorted. */
export function databaseNames(root: NativeRoot): string[] {
  // lmdb-js ends names with a zero; the marker begins with one.
  const names = Array.from(root.getKeys(), (key) => Buffer.from(key).toString().replace(/\0$/, ''))
  return names.filter((name) => !name.startsWith('\0')).sort()
}

function load(): { open(options: object): NativeRoot } {
  try {
    return createRequire(import.meta.url)('lmdb')
  } catch (cause) {
    const message = 'Cannot load lmdb: "holdfast doctor" says why, and what to do'
    throw new FeatureDisabledError('lmdb', message, { cause })
  }
}
