/**
 * An adapter connects a store to the crash tests. It is the default export of a module, so that child
 * processes can load it by URL.
 */
import { importTypeScript } from './import-typescript.ts'
import type { AnySubject } from './subject.ts'

const kinds = ['log', 'key-value', 'paxos', 'acceptor', 'raft', 'state-machine', 'program'] as const

export type Kind = (typeof kinds)[number]

/** The store's crash guarantees. */
export interface Guarantees {
  /**
   * Whether all data visible after opening is durable, even if the previous process was killed before syncing
   * it or its fsync failed. A Raft node needs this because it answers peers based on the recovered state.
   * Most stores do not guarantee it. Default: `false`.
   */
  readonly syncsOnOpen?: boolean | undefined
  /**
   * Whether the store reports corrupt files with an error and never returns corrupt data. Default: `false`,
   * which skips the `corruption` fault mode.
   */
  readonly detectsCorruption?: boolean | undefined
  /**
   * Whether the store skips data that it fails to read. Default: `false`. `true` injects no errors into reads
   * or read-only opens.
   */
  readonly ignoresReadErrors?: boolean | undefined
  /**
   * Names of files that need not survive a power failure, such as a debug log. They are missing after every simulated
   * crash, even a kill. Default: none.
   */
  readonly volatileFiles?: readonly string[] | undefined
}

export interface Adapter extends Guarantees {
  /** The store's name in reports. */
  readonly name: string
  /**
   * One subject for each storage interface that the store implements.
   * @internal
   */
  readonly subjects: Readonly<Partial<Record<Kind, AnySubject>>>
  /** @internal The optional calls that the store does not offer. */
  readonly missingCalls?: readonly string[]
  /**
   * Whether the data outlives the process. `false` skips fault modes that use child processes. Default:
   * `true`.
   */
  readonly survivesProcess?: boolean | undefined
  /**
   * Whether the store performs all its I/O through the `fileSystem` that it is opened with. Default: false.
   */
  readonly acceptsFileSystem?: boolean | undefined
  /** Whether the store relies on its directory having been created durably. Default: `false`. */
  readonly needsDirectory?: boolean | undefined
  /**
   * Whether the store runs only in child processes, where blocking or crashing cannot stop the tests. Such a
   * store gets no failpoints. Default: `false`.
   */
  readonly needsIsolation?: boolean | undefined
}

const loadedAdapters = new Map<string, Promise<Adapter>>()

/** Imports the module at `adapterUrl`, which may be TypeScript, and returns its default export. */
export function loadAdapter(adapterUrl: string): Promise<Adapter> {
  const adapter = loadedAdapters.get(adapterUrl) ?? importAdapter(adapterUrl)
  loadedAdapters.set(adapterUrl, adapter)
  return adapter
}

/** jiti would drop the query of a URL, so such a URL is left to Node.js. */
async function importAdapter(adapterUrl: string): Promise<Adapter> {
  if (!/^[^?]*\.[cm]?ts$/.test(adapterUrl)) return (await import(adapterUrl)).default
  return (await importTypeScript(adapterUrl)) as Adapter
}

export async function loadSubject(kind: Kind, adapterUrl: string): Promise<AnySubject> {
  const adapter = await loadAdapter(adapterUrl)
  const subject = adapter.subjects[kind]
  if (subject === undefined) throw new Error(`Adapter "${adapter.name}" does not support kind ${kind}`)
  return subject
}
