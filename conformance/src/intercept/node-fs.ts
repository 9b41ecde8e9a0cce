/**
 * Replaces the public functions of `node:fs` in their blocking, callback and promise forms. Streams use the
 * callback forms or a `FileHandle`, and so need nothing of their own. Calls outside the recorded directory go to
 * the original functions.
 */
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import type { TracedCall } from '../trace/traced-call.ts'
import type { AimedFault } from './aim.ts'
import { CallQueue, runBlocking } from './call-queue.ts'
import { getCallStack, withCallStack } from './call-stacks.ts'
import {
  blockingOperations,
  exists,
  type FileFunction,
  type FileOptions,
  invalidType,
  operations,
  throwIfAborted,
  toBytes,
  toOptions,
  writeAll,
} from './operations.ts'
import { SystemCalls } from './system-calls.ts'

interface Session {
  readonly calls: SystemCalls
  readonly queue: CallQueue
}

// biome-ignore lint/suspicious/noExplicitAny: each function has its own parameters.
type Arguments = any[]
type Replacement = (session: Session, ...args: Arguments) => unknown

let current: Session | undefined

/** Reports the calls in the directory `root`, until `stop` is called. */
export function startRecording(
  root: string,
  fault: AimedFault | undefined,
  report: (call: TracedCall) => void,
): { isBusy(): boolean; tick(): Promise<void>; stop(): void } {
  const session: Session = {
    // A call that was queued earlier can still finish after the recording has ended.
    calls: new SystemCalls(
      root,
      fault,
      (call) => current === session && report({ ...call, stack: getCallStack() }),
    ),
    queue: new CallQueue(),
  }
  current = session
  return {
    isBusy: () => session.queue.isBusy,
    tick: () => session.queue.tick(),
    stop() {
      current = undefined
    },
  }
}

/** The functions whose second argument is a path too. */
const twoPaths = new Set(['rename', 'link', 'symlink', 'copyFile'])

/** The functions that transfer bytes, with the names under which a `FileHandle` returns their results. */
const transfers: Readonly<Record<string, readonly [count: string, buffer: string]>> = {
  read: ['bytesRead', 'buffer'],
  readv: ['bytesRead', 'buffers'],
  write: ['bytesWritten', 'buffer'],
  writev: ['bytesWritten', 'buffers'],
}

/** The methods of a `FileHandle`, with the functions that they call on its descriptor. */
const handleMethods = {
  read: 'read',
  readv: 'readv',
  write: 'write',
  writev: 'writev',
  readFile: 'readFile',
  writeFile: 'writeFile',
  appendFile: 'appendFile',
  sync: 'fsync',
  datasync: 'fdatasync',
  truncate: 'ftruncate',
  stat: 'fstat',
}

/** Must run before a store is loaded, because the store may keep references to the functions. */
export function interceptNodeFs(): void {
  for (const [name, operation] of Object.entries(operations)) {
    const pathCount = twoPaths.has(name) ? 2 : 1
    replace(fs, `${name}Sync`, pathCount, blockingForm(blockingOperations[name] ?? operation))
    replace(fs, name, pathCount, callbackForm(name, operation))
    if (name in fs.promises) replace(fs.promises, name, pathCount, promiseForm(name))
  }
  replace(fs, 'existsSync', 1, blockingForm(exists))
  syncBuiltinESMExports()
}

function replace(owner: object, name: string, pathCount: number, replacement: Replacement): void {
  const original = Reflect.get(owner, name)
  // A proxy keeps the function's other properties, such as the one that `util.promisify` reads.
  const proxy = new Proxy(original, {
    apply(_, receiver, args) {
      const session = current
      const isCovered = args.slice(0, pathCount).some((target) => session?.calls.covers(target?.fd ?? target))
      return session && isCovered
        ? withCallStack(() => replacement(session, ...args))
        : Reflect.apply(original, receiver, args)
    },
  })
  Reflect.set(owner, name, proxy)
}

function blockingForm(operation: FileFunction): Replacement {
  return ({ calls }, ...args) => runBlocking(operation(calls, ...args))
}

function callbackForm(name: string, operation: FileFunction): Replacement {
  return ({ calls, queue }, ...given) => {
    const last = given.findLastIndex((argument) => typeof argument === 'function')
    if (last < 0 && name !== 'close') throw invalidType(`${name} needs a callback`)
    const callback = given[last] ?? throwIfError
    const args = withReadBuffer(name, last < 0 ? given : given.slice(0, last))
    // Leave the promise first, so that an error in the callback is an uncaught exception, as it would be.
    queue.run(operation(calls, ...args)).then(
      (value) => {
        const results = name in transfers ? [value, args[1]] : value === undefined ? [] : [value]
        process.nextTick(callback, null, ...results)
      },
      (error) => process.nextTick(callback, error, ...(name in transfers ? [0, args[1]] : [])),
    )
  }
}

function throwIfError(error: Error | null): void {
  if (error !== null) throw error
}

/** Only the asynchronous forms of `read` can take their buffer in the options, or make their own. */
function withReadBuffer(name: string, args: Arguments): Arguments {
  const [descriptor, options] = args
  if (name !== 'read' || ArrayBuffer.isView(options)) return args
  return [descriptor, options?.buffer ?? Buffer.alloc(16_384), options]
}

function promiseForm(name: string): Replacement {
  if (name === 'open') return openHandle
  return async (session, target, ...rest) => {
    if (typeof target === 'number') throw invalidType(`${name} takes a FileHandle, and not a descriptor`)
    const args = withReadBuffer(name, [target.fd ?? target, ...rest])
    if (name === 'writeFile' || name === 'appendFile')
      return await writeChunks(
        session,
        args[0],
        args[1],
        toOptions(args[2], name === 'writeFile' ? 'w' : 'a'),
      )
    const value = await session.queue.run((operations[name] as FileFunction)(session.calls, ...args))
    const names = transfers[name]
    return names === undefined ? value : { [names[0]]: value, [names[1]]: args[1] }
  }
}

/** Node.js writes this much at once, so concurrent appends of larger values can interleave. */
const maxChunkBytes = 512 * 1024

/** Only the promise form of `writeFile` also takes an iterable or a stream. */
async function writeChunks(
  { calls, queue }: Session,
  file: fs.PathLike | number,
  data: string | Buffer | AsyncIterable<string | Buffer>,
  { flag, mode, encoding, flush, signal }: FileOptions,
): Promise<void> {
  const isWhole = typeof data === 'string' || ArrayBuffer.isView(data)
  const isIterable = !isWhole && (Symbol.iterator in Object(data) || Symbol.asyncIterator in Object(data))
  const chunks = isIterable ? data : [toBytes(data as string, encoding)]
  throwIfAborted(signal)
  const descriptor = typeof file === 'number' ? file : await queue.run(calls.open(file, flag, mode))
  try {
    for await (const chunk of chunks)
      await queue.run(writeAll(calls, descriptor, toBytes(chunk, encoding), signal, maxChunkBytes))
    // Node.js ignores `flush` for a FileHandle, although its other forms honour it for a descriptor.
    if (flush && descriptor !== file) await queue.run(calls.sync('fsync', descriptor))
  } finally {
    if (descriptor !== file) await queue.run(calls.close(descriptor))
  }
}

async function openHandle(session: Session, ...[path, flags, mode]: Arguments): Promise<FileHandle> {
  const { calls, queue } = session
  const handle = await queue.runInPool(() => calls.openHandle(path, flags, mode))
  const running = new Set<Promise<unknown>>()
  const { close } = handle
  for (const [method, name] of Object.entries(handleMethods)) {
    const original = Reflect.get(handle, method)
    Reflect.set(handle, method, async (...args: Arguments) => {
      if (handle.fd < 0) return await Reflect.apply(original, handle, args)
      const result = withCallStack(() => promiseForm(name)(session, handle, ...args)) as Promise<unknown>
      running.add(result)
      return await result.finally(() => running.delete(result))
    })
  }
  const closes: Promise<void>[] = []
  // Like the original, it waits for the calls that are running.
  handle.close = async () => {
    while (running.size > 0) await Promise.allSettled(running)
    const closed = close.call(handle)
    closes.push(closed)
    // If a stream still uses the handle, the close waits for calls that need the queue. It reaches the pool when
    // the stream closes the handle too, although that second close resolves at once.
    if (handle.fd < 0) void queue.pauseFor(Promise.allSettled(closes))
    await closed
  }
  return handle
}
