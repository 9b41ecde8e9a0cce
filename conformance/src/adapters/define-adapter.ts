/** Builds adapters for third-party stores. */
import { closeSync, fsyncSync, mkdirSync, openSync } from 'node:fs'
import { dirname } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import type { Adapter, Guarantees } from '../core/adapter.ts'
import type { AnySubject, Awaitable } from '../core/subject.ts'
import { startWatchdog } from '../core/watchdog.ts'
import { AdapterError } from './adapter-error.ts'
import type { CallTable, Methods } from './calls.ts'
import { type keyValueCalls, keyValueKind } from './key-value.ts'
import type { StorageKind } from './kind.ts'
import { type logCalls, logKind } from './log.ts'
import { type paxosCalls, paxosKind } from './paxos.ts'
import { type raftCalls, raftKind } from './raft.ts'

interface Tables {
  log: typeof logCalls
  'key-value': typeof keyValueCalls
  raft: typeof raftCalls
  paxos: typeof paxosCalls
}

// biome-ignore lint/suspicious/noExplicitAny: each kind has its own state and call types.
export const storageKinds: Readonly<Record<keyof Tables, StorageKind<any, any>>> = {
  log: logKind,
  'key-value': keyValueKind,
  raft: raftKind,
  paxos: paxosKind,
}

interface BaseDefinition<H> extends Guarantees {
  /** The store's name in reports. */
  readonly name: string
  /** Opens the store in `directory`, which exists and may be empty. Called again after each crash. */
  open(directory: string): Awaitable<H>
  close?(storage: H): Awaitable<unknown>
  /**
   * Releases the store's locks without writing anything more, as SIGKILL would. If omitted, in-process
   * crashes call `close` instead. Real kills and power failures are not affected.
   */
  simulateCrash?(storage: H): Awaitable<unknown>
  /**
   * Whether each call is crash-atomic. Default: `false`, so an interrupted call may have appended or removed
   * only some of its log entries.
   */
  readonly isAtomic?: boolean
}

/** A store's kind, guarantees and methods. `H` is the handle returned by `open`. */
export type Definition<H> = {
  readonly [K in keyof Tables]: { readonly kind: K } & BaseDefinition<H> & Methods<Tables[K], H>
}[keyof Tables]

const ownKeys = [
  'name',
  'kind',
  'open',
  'close',
  'simulateCrash',
  'isAtomic',
  'syncsOnOpen',
  'detectsCorruption',
  'needsJournal',
  'volatileFiles',
]

const callTimeoutSeconds = 30

/**
 * Creates an adapter for a store. Make it the default export of a module, so that child processes can load
 * it.
 *
 * Methods may be synchronous or asynchronous, and time out after 30 seconds. The tests verify that a change
 * is durable when its method completes. Only `purge` and `setDecidedIdx` may be deferred until the next
 * write.
 *
 * @throws {AdapterError} If the kind or a property is unknown, or a required method is missing.
 */
export function defineAdapter<H>(definition: Definition<H>): Adapter {
  const { name, kind, isAtomic = false } = definition
  const { syncsOnOpen, detectsCorruption, needsJournal, volatileFiles } = definition
  const { calls, model, toInvocations, toState } = findKind(kind)
  const functions = definition as unknown as Readonly<Record<string, (storage: H, args?: unknown) => unknown>>
  checkNames(functions, calls)
  const call = (storage: H, method: string, args: unknown = {}) =>
    withTimeout(method, () => functions[method]?.(storage, args))
  const storeModel = model({ has: (method) => functions[method] !== undefined, isAtomic })
  const subject: AnySubject = {
    ...storeModel,
    async open(directory) {
      makeDirectory(directory)
      const storage = await withTimeout('open', () => definition.open(directory))
      return {
        async perform(modelCall: unknown) {
          const results: Promise<unknown>[] = []
          for (const [method, args, ticks = 0] of toInvocations(modelCall)) {
            for (let tick = 0; tick < ticks; tick++) await setImmediate()
            const result = call(storage, method, args)
            // Avoid an unhandled rejection while later invocations start. `Promise.all` reports the error.
            result.catch(() => undefined)
            results.push(result)
          }
          await Promise.all(results)
        },
        observe: async () => storeModel.observe(toState((await call(storage, 'read')) as never)),
        close: () => call(storage, 'close'),
        simulateCrash: () =>
          call(storage, definition.simulateCrash === undefined ? 'close' : 'simulateCrash'),
      }
    },
  }
  return {
    ...{ name, subjects: { [kind]: subject } },
    ...{ syncsOnOpen, detectsCorruption, needsJournal, volatileFiles },
  }
}

/** Creates the directory durably. Always syncs the parent, because a killed process may not have done so. */
function makeDirectory(directory: string): void {
  mkdirSync(directory, { recursive: true })
  const parent = openSync(dirname(directory), 'r')
  fsyncSync(parent)
  closeSync(parent)
}

function findKind(kind: string): StorageKind<unknown, unknown> {
  const found: StorageKind<unknown, unknown> | undefined = storageKinds[kind as keyof Tables]
  if (found === undefined)
    throw new AdapterError(`Unknown kind "${kind}": expected one of ${list(Object.keys(storageKinds))}`)
  return found
}

function checkNames(definition: Readonly<Record<string, unknown>>, calls: CallTable): void {
  const { name, kind } = definition
  const required = ['open', ...Object.keys(calls).filter((method) => calls[method]?.isOptional === undefined)]
  const missing = required.filter((method) => typeof definition[method] !== 'function')
  if (missing.length > 0)
    throw new AdapterError(`Adapter "${name}" of kind ${kind} is missing required methods: ${list(missing)}`)
  const known = [...ownKeys, ...Object.keys(calls)]
  const unknownKey = Object.keys(definition).find((key) => !known.includes(key))
  if (unknownKey !== undefined)
    throw new AdapterError(
      `Adapter "${name}" of kind ${kind} has unknown property "${unknownKey}": expected one of ${list(known)}`,
    )
}

const list = (names: readonly string[]): string => names.join(', ')

/** Runs `body` with a timeout. Appends an error's message to its name, because reports show only the name. */
async function withTimeout<T>(method: string, body: () => Awaitable<T>): Promise<T> {
  let stop: (() => void) | undefined
  const timeout = new Promise<never>((_, reject) => {
    const error = new AdapterError(`${method}() timed out after ${callTimeoutSeconds} s`)
    stop = startWatchdog(callTimeoutSeconds, () => reject(error))
  })
  try {
    return await Promise.race([body(), timeout])
  } catch (error) {
    const { name, message } = error instanceof Error ? error : new Error(String(error))
    throw Object.assign(new Error(message, { cause: error }), { name: `${name}: ${message}` })
  } finally {
    stop?.()
  }
}
