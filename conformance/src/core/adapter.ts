/** How storage is handed to the crash tests: as the default export of a module, which child processes load too. */
import type { AnySubject } from './subject.ts'

export const kinds = ['log', 'key-value', 'paxos', 'raft', 'state-machine'] as const

export type Kind = (typeof kinds)[number]

/** What storage guarantees after a crash, and what it relies on. */
export interface Guarantees {
  /**
   * Whether everything that the storage shows when it is opened is on disk, also when a process was killed before it had synced that, or its
   * sync had failed. A Raft node needs it: it answers others by what it shows. Most storage does not do it. Default `false`.
   */
  readonly syncsOnOpen?: boolean | undefined
  /** Whether the storage refuses damaged files with an error, and never shows what is in them. Default `false`: its files are not damaged. */
  readonly detectsDamage?: boolean | undefined
  /**
   * Whether the storage relies on a file system that keeps names in their order, as ext4, XFS and Btrfs do. Default `false`: it syncs
   * the directory of each file that it creates or renames.
   */
  readonly needsJournal?: boolean | undefined
  /** Names of files whose content does not matter after a loss of power, as a lock's. Default: none. */
  readonly volatileFiles?: readonly string[] | undefined
}

export interface Adapter extends Guarantees {
  /** As reports call the storage. */
  readonly name: string
  /** The kinds of storage that it can be tested as. */
  readonly subjects: Readonly<Partial<Record<Kind, AnySubject>>>
  /** Storage in memory says `false`: no process of it is killed. Default true. */
  readonly survivesProcess?: boolean | undefined
  /**
   * Whether the store performs all its I/O through the `fileSystem` that it is opened with. Default: false.
   */
  readonly acceptsFileSystem?: boolean | undefined
}

/** `adapterUrl`: of the adapter's module. */
export async function loadAdapter(adapterUrl: string): Promise<Adapter> {
  return ((await import(adapterUrl)) as { readonly default: Adapter }).default
}

export async function loadSubject(kind: Kind, adapterUrl: string): Promise<AnySubject> {
  const adapter = await loadAdapter(adapterUrl)
  const subject = adapter.subjects[kind]
  if (subject === undefined) throw new Error(`"${adapter.name}" is no storage of kind ${kind}`)
  return subject
}
