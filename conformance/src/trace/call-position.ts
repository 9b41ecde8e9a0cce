/** Finds a system call of a recording again in a replay of its history. */
import { syscallEffects } from './syscall-replayer.ts'
import type { TracedCall } from './traced-call.ts'

/** What a call has in common with its twin in a replay. */
export interface CallShape {
  readonly name: string
  readonly path: string
  /** For a write, a measure of the data that it was given. Otherwise 0. */
  readonly size: number
}

export interface CallPosition {
  /** All calls on the store's files, in order. */
  readonly calls: readonly CallShape[]
  /** The position of this call among them. */
  readonly at: number
}

/** A call to look for in a replay. */
export interface WantedCall extends CallPosition {
  /** Whether its file has a number or a temporary name, which may differ in the replay. */
  readonly hasVariableName: boolean
  /** Whether `calls` ends at an injected fault, after which a replay takes another course. */
  readonly endsAtFault?: boolean
  /** Whether the recording or the replay may show only the calls on some files. */
  readonly isFiltered?: boolean
}

export interface CallWithStack extends CallShape {
  /** One line for each frame, innermost first, as V8 or strace prints it. */
  readonly stack: readonly string[]
}

/** Two functions may make the same write, and differ only in the sync that follows it. */
const followingCalls = 3
const comparedEffects = ['write', 'sync', 'resize', 'rename', 'remove']

export const shapeOf = ({ name, args, data }: TracedCall, path: string): CallShape => ({
  name,
  path,
  size: syscallEffects.get(name) === 'write' ? (data ?? args[1] ?? '').length : 0,
})

/** Lists the names of the calls that a replay must show. The file of an `msync` is known only from a whole trace. */
export function listComparedNames({ calls, at }: CallPosition): string[] {
  const isCompared = (name: string): boolean =>
    name === calls[at]?.name || (name !== 'msync' && comparedEffects.includes(syscallEffects.get(name) ?? ''))
  const names = new Set([...calls.map(({ name }) => name), 'fsync', 'fdatasync'])
  return [...names].filter(isCompared)
}

export const listPaths = (calls: readonly CallShape[]): Set<string> => new Set(calls.map(({ path }) => path))

/**
 * Returns the stack of the call at `position`, or none if the replay has taken another course. It must have made
 * the same changes and syncs in the same order, until shortly after that call. Temporary names differ between runs,
 * so such files are compared by the order of their first use.
 */
export function findStack(call: WantedCall, replayed: readonly CallWithStack[]): readonly string[] {
  const { calls, at, hasVariableName, endsAtFault, isFiltered } = call
  const wanted = calls[at] as CallShape
  const names = listComparedNames(call)
  const [oldPaths, newPaths] = [listPaths(calls), listPaths(replayed)]
  const isShared = (path: string): boolean => oldPaths.has(path) && newPaths.has(path)
  if (!isShared(wanted.path) && !hasVariableName) return []
  const skipsOthers = isFiltered && isShared(wanted.path)
  const isCompared = ({ name, path }: CallShape): boolean =>
    names.includes(name) && (!skipsOthers || isShared(path))
  const [expected, found] = [calls.filter(isCompared), replayed.filter(isCompared)]
  const index = expected.indexOf(wanted)
  // The replay may have ended earlier than the recording.
  const end = Math.min(index + 1 + followingCalls, found.length, endsAtFault ? expected.length : found.length)
  const describe = (all: readonly CallShape[]): string => {
    const numbers = new Map(
      Array.from(listPaths(all), (path, number) => [path, isShared(path) ? path : number]),
    )
    return JSON.stringify(all.slice(0, end).map(({ name, path, size }) => [name, numbers.get(path), size]))
  }
  return describe(found) === describe(expected) ? (found[index]?.stack ?? []) : []
}
