/**
 * Tells which kind of store a directory holds. Every opener asks here before it changes anything, so the
 * signature of each kind is defined here, below the stores.
 */
import { crc32 } from 'node:zlib'
import { hasCode, IdentityMismatchError } from '../index.ts'
import { readLockFile } from './lock-file.ts'
import { numberedName, parseNumberedNames } from './numbered-name.ts'
import type { Path } from './path.ts'
import { readFileSync } from './read-write.ts'

/** How a message names each kind of store, and what opens it. */
const storeKinds = {
  log: 'a log, which openLog, RaftStorage.open, Acceptor.open or PaxosStorage.open opens',
  'shared journal': 'a shared journal, which SharedJournal.open opens',
  'state machine': 'a key-value store on files, which FileStateMachine opens',
  'LMDB logs': 'an LMDB environment, which openLmdbLog or LmdbEnvironment.open opens',
  'LMDB state machine': 'one generation of a key-value store, whose parent directory LmdbStateMachine opens',
  'LMDB generations': 'a key-value store on LMDB, which LmdbStateMachine opens',
  // Snapshots take no lock and touch no other file, so their own opener accepts any directory.
  snapshots: 'snapshots, which SnapshotStore.open opens',
} as const

/** The ID of a store in its lock file starts with its kind. */
export type StoreKind = keyof typeof storeKinds

/** A segment header has an index into this list. `storage/journal/segment-header.ts` describes that header. */
export const journalKinds = ['log', 'state machine', 'shared journal'] as const
export const segmentMagic: Buffer = Buffer.alloc(8, 'HOLDFAST')
export const segmentHeaderBytes = 64

/** The kinds of LMDB environment. */
export const lmdbKinds = ['LMDB logs', 'LMDB state machine'] as const
/** The kinds of key-value store. */
export const stateKinds = ['state machine', 'LMDB generations'] as const

export const currentFileName = 'CURRENT'
export const generationPattern: RegExp = /^gen-(\d{8})$/
export const snapshotIdPattern: RegExp = /^(\d{16})-(\d{16})-(\d{16})-[0-9a-f]{8}$/

/**
 * Checks that `directory` holds a store of an `expected` kind, or none at all. It only reads.
 *
 * @throws {IdentityMismatchError} If it holds another kind of store.
 */
export function assertStoreKind(directory: Path, ...expected: readonly StoreKind[]): void {
  const found = findStoreKinds(directory)
  if (found.length > 0 && !found.some((kind) => expected.includes(kind)))
    throw wrongKindError(directory, found)
}

export function wrongKindError(directory: Path, found: readonly StoreKind[]): IdentityMismatchError {
  const kinds = found.map((kind) => storeKinds[kind]).join('; or ')
  return new IdentityMismatchError(
    directory.absolute,
    `it holds another kind of store: ${kinds}. Check the path`,
  )
}

/**
 * Returns the kinds of store that `directory` may hold. There are several if its files are too damaged to tell, or
 * belong to several stores, and none if it holds no store.
 */
export function findStoreKinds(directory: Path): readonly StoreKind[] {
  if (directory.stat()?.kind !== 'directory') return []
  const names = directory.names()
  const hasSnapshots = names.some((name) => snapshotIdPattern.test(name))
  const kinds = recordedKinds(directory) ?? kindsOfFiles(directory, names)
  return hasSnapshots ? [...kinds, 'snapshots'] : kinds
}

/** Returns the kind of the journal in `directory`, or `undefined` if there is none or it is too damaged to tell. */
export function findJournalKind(directory: Path): (typeof journalKinds)[number] | undefined {
  const found = findStoreKinds(directory)
  const [kind, other] = journalKinds.filter((known) => found.includes(known))
  return other === undefined ? kind : undefined
}

/** The lock file has no record if it was lost, if a crash interrupted the creation, or in an `LmdbStateMachine`. */
function recordedKinds(directory: Path): readonly StoreKind[] | undefined {
  const { store = '', isDiscarded } = readLockFile(directory)
  // The next key-value store to open here deletes the files, so no other store may move in.
  if (isDiscarded && store === '') return stateKinds
  const [kind = ''] = store.split(':')
  return Object.hasOwn(storeKinds, kind) ? [kind as StoreKind] : undefined
}

function kindsOfFiles(directory: Path, names: readonly string[]): StoreKind[] {
  const kinds: StoreKind[] = [...kindsOfSegments(directory, names)]
  // Only LMDB can read which of the two it is, so `LmdbEnvironment` checks that.
  if (names.includes('data.mdb')) kinds.push(...lmdbKinds)
  if (holdsLmdbState(directory)) kinds.push('LMDB generations')
  return kinds
}

function kindsOfSegments(directory: Path, names: readonly string[]): readonly StoreKind[] {
  const sequences = parseNumberedNames('segment', names)
  for (const sequence of sequences) {
    const bytes = readFileSync(directory.join(numberedName('segment', sequence)), 0, segmentHeaderBytes)
    const kind = hasSegmentHeader(bytes) ? journalKinds[bytes.readUInt32LE(12)] : undefined
    if (kind !== undefined) return [kind]
  }
  return sequences.length > 0 ? journalKinds : []
}

/** Returns whether `bytes` starts with an intact segment header, of any format version. */
export function hasSegmentHeader(bytes: Buffer): boolean {
  return (
    bytes.length >= segmentHeaderBytes &&
    crc32(bytes.subarray(0, 60)) === bytes.readUInt32LE(60) &&
    segmentMagic.every((byte, at) => bytes[at] === byte)
  )
}

/**
 * Returns whether `directory` holds an `LmdbStateMachine`, as shown by an intact CURRENT file or by the lock file
 * of a generation. File names alone are not proof, because LevelDB also has a file called CURRENT, and the
 * directory of a log may be named like a generation.
 */
export function holdsLmdbState(directory: Path): boolean {
  return directory.entries().some(({ name, kind }) => {
    const path = directory.join(name)
    if (generationPattern.test(name)) return readLockFile(path).store === 'LMDB state machine'
    if (name !== currentFileName || kind !== 'file') return false
    try {
      return parseCurrent(String(readFileSync(path, 0, formatCurrent('gen-00000000').length))) !== undefined
    } catch (error) {
      // A tool can meet a state while its owner deletes it.
      if (hasCode(error, 'ENOENT')) return false
      throw error
    }
  })
}

/** Returns the content of a CURRENT file: the name of the active generation, a space, and its CRC-32 in hexadecimal. */
export const formatCurrent = (generation: string): string =>
  `${generation} ${crc32(generation).toString(16).padStart(8, '0')}\n`

/** Returns the number of the generation that a CURRENT file names, or `undefined` if the file is not intact. */
export function parseCurrent(text: string): number | undefined {
  const [generation, digits] = generationPattern.exec(text.slice(0, 12)) ?? []
  return generation !== undefined && text === formatCurrent(generation) ? Number(digits) : undefined
}
