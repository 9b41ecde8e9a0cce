/**
 * strace fails the nth call of every thread, so the thread that gets there first takes the fault. In a Node.js
 * store, calls without effect put the main thread or the thread pool ahead of all others.
 */
import fs from 'node:fs'
import { promisify } from 'node:util'

export interface Padding {
  /** The system call. */
  readonly name: string
  readonly count: number
  readonly isMainThread: boolean
}

const badDescriptor = 2 ** 30
const byte = Buffer.alloc(1)

/** The function of `node:fs` that makes each call, and arguments with which it fails. */
const noOps: readonly (readonly [name: RegExp, method: string, ...args: unknown[]])[] = [
  [/^fsync/, 'fsync', badDescriptor],
  [/^fdatasync/, 'fdatasync', badDescriptor],
  [/^ftruncate/, 'ftruncate', badDescriptor],
  [/^write$/, 'write', badDescriptor, byte],
  [/^pwrite64/, 'write', badDescriptor, byte, 0, 1, 0],
  [/^pwritev/, 'writev', badDescriptor, [byte, byte], 0],
  [/^read$/, 'read', badDescriptor, byte, 0, 1, null],
  [/^pread64/, 'read', badDescriptor, byte, 0, 1, 0],
  [/^open/, 'open', '', 'r'],
  [/^statx/, 'stat', ''],
  [/access/, 'access', ''],
  [/^rename/, 'rename', '', ''],
  [/^unlink/, 'unlink', ''],
  [/^mkdir/, 'mkdir', ''],
]

export const findNoOp = (name: string) => noOps.find(([pattern]) => pattern.test(name))

export async function pad({ name, count, isMainThread }: Padding): Promise<void> {
  const [, method = '', ...args] = findNoOp(name) ?? []
  const call = isMainThread ? Reflect.get(fs, `${method}Sync`) : promisify(Reflect.get(fs, method))
  await Promise.allSettled(Array.from({ length: count }, async () => call(...args)))
}
