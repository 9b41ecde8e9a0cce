/** Options shared by all key-value store backends. */
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import type { FileSystem } from '../../../base/files/index.ts'
import {
  checkBoolean,
  checkDirectory,
  checkIndex,
  InvalidArgumentError,
  invalidArgument,
  resolveFailpoints,
  type StoreObserver,
  silentObserver,
} from '../../../base/index.ts'
import type { LogStore } from '../../../storage/log/index.ts'

/** What a key-value store inherits from. `RaftStorage` and `PaxosStorage` implement it. */
export interface MachineHome {
  readonly stateDirectory: string
  readonly fileSystem: FileSystem | undefined
  /** The source of the name, the observer and the failpoints. */
  readonly logStore: LogStore
}

/** Options that both key-value backends accept. */
export interface StateMachineOptions {
  /**
   * Name used in errors, events and metrics. Default: that of the storage, or else the absolute directory.
   */
  readonly name?: string | undefined
  /**
   * Whether to create the state if it does not exist. Default: true under an owner such as an `Applier`, which
   * rebuilds a missing state or refuses to start, and otherwise false.
   */
  readonly create?: boolean | undefined
  /**
   * Whether to open without an owner lock on hosts that do not support one. The caller must then guarantee
   * exclusive access. Default: false.
   */
  readonly allowUnlocked?: boolean | undefined
  /**
   * Whether commands proposed or executed here may set TTLs. Committed commands always take effect, so
   * nodes with different settings cannot diverge. Default: true.
   */
  readonly isTtlEnabled?: boolean | undefined
  /**
   * Number of expired keys to garbage-collect per batch, in addition to one per command, and per step of
   * background collection. 0 leaves all of them to `collectExpired`. Default: 64.
   */
  readonly collectPerApply?: number | undefined
  /** Default: that of the storage, or else the process-wide registry. */
  readonly failpoints?: FailpointRegistry | undefined
  /** Default: that of the storage, or else none. */
  readonly observer?: StoreObserver | undefined
}

export const stateMachineOptionNames = [
  'name',
  'create',
  'allowUnlocked',
  'isTtlEnabled',
  'collectPerApply',
  'failpoints',
  'observer',
] as const

/**
 * Returns the directory that `home` stands for, with its file system if `home` is a storage, and `options`
 * with the defaults of that storage.
 *
 * @throws {InvalidArgumentError} If `home` is neither a path nor a storage that has a directory.
 */
export function resolveHome<Options extends StateMachineOptions>(
  home: string | MachineHome,
  options: Options,
): { directory: string; fileSystem?: FileSystem | undefined; options: Options } {
  if (typeof home === 'string') {
    checkDirectory(home)
    return { directory: home, options }
  }
  if (!home?.logStore || typeof home.stateDirectory !== 'string')
    throw invalidArgument('home', 'a RaftStorage, a PaxosStorage or the path of a directory', home)
  // A state records the ID of its log when it is created, and only `disk.open` supplies that ID. With
  // `create`, `start` would create a state without it, which this storage could then never use.
  if (options.create === true)
    throw new InvalidArgumentError(
      'create',
      'Invalid option "create": pass a machine with a storage to Applier.open, or call its disk.open. Both create the state',
    )
  const { stateDirectory: directory, fileSystem, logStore: log } = home
  const { name = log.name, observer = log.observer, failpoints = log.failpoints } = options
  return { directory, fileSystem, options: { ...options, name, observer, failpoints } }
}

/** Validated options with defaults applied. */
export interface StateMachineSettings {
  readonly create: boolean | undefined
  readonly allowUnlocked: boolean
  readonly isTtlEnabled: boolean
  readonly collectPerApply: number
  readonly failpoints: FailpointRegistry
  readonly observer: StoreObserver
}

/** @throws {InvalidArgumentError} If an option is out of range. */
export function resolveStateMachineOptions(options: StateMachineOptions): StateMachineSettings {
  const { create, isTtlEnabled = true, collectPerApply = 64 } = options
  const { allowUnlocked = false, observer = silentObserver } = options
  checkBoolean('isTtlEnabled', isTtlEnabled)
  checkIndex('collectPerApply', collectPerApply)
  const failpoints = resolveFailpoints(options.failpoints)
  return { create, allowUnlocked, isTtlEnabled, collectPerApply, failpoints, observer }
}
