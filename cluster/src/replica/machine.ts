/** The two forms in which an application can write its state machine. */

import { InvalidArgumentError } from 'holdfast'
import { checkObject, formatValue, isThenable } from 'holdfast/internal'
import type {
  Awaitable,
  CommittedCommand,
  MachineSnapshot,
  Position,
  StateMachine,
} from 'holdfast/state-machine'
import { MachineFailedError } from './errors.ts'

/** What a replica supports in addition to a `StateMachine`, in both forms of machine. */
export interface MachineTraits {
  /**
   * Newest version of the rules that this code implements, from 1 to 2^32 - 1. Default: 1.
   *
   * The version in force rises once every node supports it. Apply each command, and encode each snapshot,
   * according to the version in its {@link Position}, because replaying with new rules would change history.
   */
  readonly version?: number | undefined
  /** Oldest version that this code still implements, and the first version of a new cluster. Default: 1. */
  readonly minVersion?: number | undefined
  /**
   * Returns a checksum of the state at `at`, which nodes can compare to detect divergence. It must depend
   * only on the commands applied, so not on a restart, a restore or the release of the code. Called between two
   * batches, about once a second while the state changes. Default: no comparison.
   */
  checksum?(at: Position): Awaitable<number | string>
}

/** The snapshot of a {@link BatchMachine}. */
export interface MachineImage extends MachineSnapshot {
  /**
   * Whether `data` can be iterated repeatedly and concurrently until `release`, with the same bytes each time.
   * An on-disk machine's image is then sent to peers directly, and needs no disk space. It implies `isPinned`.
   * Default: false.
   */
  readonly isRepeatable?: boolean | undefined
}

/** The full form of a machine. Every `StateMachine` is one. */
export interface BatchMachine<C, R> extends StateMachine<C, R>, MachineTraits {
  snapshot(at: Position): Awaitable<MachineImage>
}

/** Shorthand for an in-memory {@link BatchMachine} that applies one command at a time. */
export interface SimpleMachine<C, R> extends Pick<StateMachine<C, R>, 'codec'>, MachineTraits {
  /**
   * Applies a command deterministically and returns the result of its proposal. An error stops the replica.
   */
  apply(command: C, at: Position): Awaitable<R>
  /**
   * Encodes the entire state. Bytes, and an array of them, are copied and then written in the background. Any
   * other iterable pauses applying until it ends, so it may read the live state.
   */
  save(at: Position): Awaitable<MachineSnapshot['data']>
  /**
   * Replaces the entire state with the output of `save`. Chunk boundaries are arbitrary. It must read `data` to
   * its end before it returns.
   */
  load(data: AsyncIterable<Uint8Array>, at: Position): Awaitable<void>
}

/** Either form of state machine. */
export type Machine<C, R> = BatchMachine<C, R> | SimpleMachine<C, R>

/**
 * Returns `position` with its version raised to the machine's `minVersion`, if it is lower. This happens only
 * in a new cluster, where the version in force is 1 until the first proposal raises it to `minVersion`.
 */
export function withMinVersion(position: Position, { minVersion = 1 }: MachineTraits): Position {
  return position.version < minVersion ? { ...position, version: minVersion } : position
}

/** The shorthand machines, by the full form that {@link toStateMachine} has made of them. */
const shorthands = new WeakMap<object, object>()

/** Returns the object from which {@link toStateMachine} has made `machine`. */
export function applicationMachineOf(machine: object): object {
  return shorthands.get(machine) ?? machine
}

/**
 * Validates `machine` and converts the shorthand form to the full one.
 *
 * @throws {InvalidArgumentError} If a method is missing or a version is out of range.
 */
export function toStateMachine<C, R>(machine: Machine<C, R>): BatchMachine<C, R> {
  checkObject('machine', machine, '{ apply, save, load } or { applyBatch, snapshot, restore }')
  const { version = 1, minVersion = 1, codec } = machine
  if (
    ![version, minVersion].every(Number.isInteger) ||
    minVersion < 1 ||
    minVersion > version ||
    version >= 2 ** 32
  )
    throw new InvalidArgumentError(
      'machine',
      `Invalid machine version ${formatValue(version)} with minVersion ${formatValue(minVersion)}: ` +
        'expected integers with 1 <= minVersion <= version < 2^32',
    )
  if (codec !== undefined) checkMethods('machine.codec', codec, ['encode', 'decode'])
  if (machine.checksum !== undefined) checkMethods('machine', machine, ['checksum'])
  if ('applyBatch' in machine || 'disk' in machine || 'nextDeadline' in machine) {
    const full = machine as BatchMachine<C, R>
    checkMethods('machine', full, ['applyBatch', 'snapshot', 'restore'])
    if (full.disk !== undefined) checkMethods('machine.disk', full.disk, ['open', 'flush', 'close'])
    if (full.disk?.discard !== undefined) checkMethods('machine.disk', full.disk, ['discard'])
    return full
  }
  checkMethods('machine', machine, ['apply', 'save', 'load'])
  const converted: BatchMachine<C, R> = {
    codec,
    version,
    minVersion,
    ...(machine.checksum && { checksum: machine.checksum.bind(machine) }),
    applyBatch: (commands) => applyEach(machine, commands),
    snapshot(at) {
      const data = machine.save(at)
      return isThenable(data) ? Promise.resolve(data).then((saved) => ({ data: saved })) : { data }
    },
    restore: (data, at) => machine.load(data, at),
  }
  shorthands.set(converted, machine)
  return converted
}

async function applyEach<C, R>(
  machine: SimpleMachine<C, R>,
  commands: readonly CommittedCommand<C>[],
): Promise<R[]> {
  const results: R[] = []
  for (const { command, index, term, time, revision, version } of commands) {
    try {
      const result = machine.apply(command, { index, term, time, revision, version })
      results.push(isThenable(result) ? await result : result)
    } catch (error) {
      // Wrap recoverable write errors too, because a retry would apply the earlier commands twice.
      throw new MachineFailedError(index, error)
    }
  }
  return results
}

function checkMethods(argument: string, value: object, methods: readonly string[]): void {
  const missing = methods.filter((name) => typeof Reflect.get(Object(value), name) !== 'function')
  if (missing.length === 0) return
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument}: it lacks ${missing.join(' and ')}. Implement ${methods.join(', ')}`,
  )
}
