/** Validates what the application gives to an applier. */
import { isUint8Array } from 'node:util/types'
import {
  checkBoolean,
  checkFields,
  checkFunction,
  checkIndex,
  checkObject,
  checkOptions,
  copyBytes,
  invalidArgument,
  isThenable,
} from '../base/index.ts'
import { checkCodec } from '../storage/log/index.ts'
import type { CompactOptions } from '../storage/snapshots/index.ts'
import { readSignalOf } from '../storage/snapshots/index.ts'
import type { StateMachine } from './state-machine.ts'

/** Options of `Applier.open`. */
export interface ApplierOptions {
  /**
   * The least size of the entries between two snapshots, in bytes. See `Applier.isCompactionDue`. A safe
   * integer >= 1. Default: 4 MiB.
   */
  readonly minCompactionBytes?: number | undefined
}

/** Options of `Applier.compact`. */
export interface ApplierCompactOptions extends Omit<CompactOptions, 'isPinned'> {
  /**
   * The members in the engine's encoding, and an index at which they hold, such as the engine's applied index or
   * that of its last `config` entry. Required once the log has had a `config` entry, or a snapshot records members.
   */
  readonly membership?: { readonly index: number; readonly bytes: Uint8Array } | undefined
}

export function checkMachine<C, R>(machine: StateMachine<C, R>): void {
  checkObject('machine', machine, 'a StateMachine')
  for (const name of ['applyBatch', 'snapshot', 'restore'] as const)
    checkFunction(`machine.${name}`, machine[name])
  if (machine.codec !== undefined) checkCodec('machine.codec', machine.codec)
  if (machine.disk !== undefined)
    for (const name of ['open', 'close'] as const) checkFunction(`machine.disk.${name}`, machine.disk?.[name])
  // An applier runs every machine as version 1. A machine that was written for `holdfast-cluster` declares
  // with `minVersion` that it no longer has the rules of the earlier versions.
  const { minVersion = 1 } = machine as { readonly minVersion?: unknown }
  if (minVersion !== 1)
    throw invalidArgument('machine.minVersion', '1, which is the version that an Applier applies', minVersion)
}

export function minCompactionBytesOf(options: ApplierOptions): number {
  checkOptions(options, ['minCompactionBytes'])
  const { minCompactionBytes = 4 * 2 ** 20 } = options
  if (Number.isSafeInteger(minCompactionBytes) && minCompactionBytes >= 1) return minCompactionBytes
  throw invalidArgument('minCompactionBytes', 'a safe integer >= 1', minCompactionBytes)
}

export function checkResults(results: readonly unknown[], count: number): void {
  if (!Array.isArray(results) || results.length !== count)
    throw invalidArgument('machine.applyBatch()', `an array of ${count} results`, results)
  // The work behind a promise could overlap the next batch, or be missing from a snapshot.
  const pending = results.filter(isThenable)
  if (pending.length === 0) return
  void Promise.allSettled(pending)
  throw invalidArgument('machine.applyBatch()', 'results that it has awaited', pending[0])
}

export function copyCompactOptions(options: ApplierCompactOptions): ApplierCompactOptions {
  checkOptions(options, ['membership', 'keepPrevious', 'signal'])
  const { membership, keepPrevious = true } = options
  checkBoolean('keepPrevious', keepPrevious)
  const signal = readSignalOf({ signal: options.signal })
  if (membership === undefined) return { keepPrevious, signal }
  if (isUint8Array(membership)) throw invalidArgument('membership', '{ index, bytes }', membership)
  checkFields('membership', membership, ['index', 'bytes'])
  const { index, bytes } = membership
  checkIndex('membership.index', index)
  return { keepPrevious, signal, membership: { index, bytes: copyBytes('membership.bytes', bytes) } }
}
