/** Builds adapters for third-party stores. */

import { existsSync, mkdirSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import type { Adapter, Guarantees } from '../core/adapter.ts'
import { factsOf } from '../core/error-facts.ts'
import type { AnySubject, Awaitable, StoreDriver } from '../core/subject.ts'
import { callTimeoutSeconds, withTimeout } from '../core/watchdog.ts'
import { AdapterError } from './adapter-error.ts'
import type { CallTable, Methods } from './calls.ts'
import { type keyValueCalls, keyValueKind } from './key-value.ts'
import { bulkEntryBytes, type StorageKind } from './kind.ts'
import { type logCalls, logKind } from './log.ts'
import { type paxosCalls, paxosKind } from './paxos.ts'
import { type raftCalls, raftKind } from './raft.ts'
import { decodeReply, drawValue, encodeParams, type ValueOptions } from './values.ts'

/** The call table of each kind of store. */
export interface Tables {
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

export interface BaseDefinition<H> extends Guarantees, ValueOptions {
  /** The store's name in reports. */
  readonly name: string
  /**
   * Opens the store in `directory`, which exists and may be empty. Called again after each crash. A store
   * that rotates files should do so every `segmentBytes`, or as close to that as it can.
   */
  open(directory: string, options: { readonly segmentBytes: number }): Awaitable<H>
  /** Closes the store. It should stop all timers, or else each history needs a new process. */
  close?(storage: H): Awaitable<unknown>
  /**
   * Releases the store's locks without writing anything more, as SIGKILL would. It lets a history restart
   * the store in the same process without a `close`. If omitted, those restarts call `close`, and reports say so.
   * Kills and power failures do not need it.
   */
  simulateCrash?(storage: H): Awaitable<unknown>
  /**
   * Whether each call is crash-atomic. Default: `false`, so an interrupted call may have appended or removed
   * only some of its log entries.
   */
  readonly isAtomic?: boolean
  /** Whether an empty `log` or `raft` store can start at any index, up to 2^41. Default: `false`. */
  readonly anyFirstIndex?: boolean
  /** Whether a truncation may remove every entry of a `log` or `raft` store. Default: `true`. */
  readonly canBeEmptied?: boolean
  /**
   * Whether `trim` only permits the store to remove entries. Trimmed entries may then remain, or return after a
   * restart, provided that they are unchanged and leave no gap in the log. Default: `false`.
   */
  readonly trimIsHint?: boolean
}

/** A store's kind, guarantees and methods. `H` is the handle returned by `open`. */
export type Definition<H> = {
  readonly [K in keyof Tables]: { readonly kind: K } & BaseDefinition<H> & Methods<Tables[K], H>
}[keyof Tables]

const optionTypes: Readonly<Record<string, string>> = {
  name: 'string',
  kind: 'string',
  open: 'function',
  close: 'function',
  simulateCrash: 'function',
  isAtomic: 'boolean',
  anyFirstIndex: 'boolean',
  canBeEmptied: 'boolean',
  trimIsHint: 'boolean',
  syncsOnOpen: 'boolean',
  detectsCorruption: 'boolean',
  volatileFiles: 'array',
  ignoresReadErrors: 'boolean',
  binaryValues: 'boolean',
  minValueBytes: 'number',
  maxValueBytes: 'number',
}

/** Small enough that a history fills dozens of segments. */
const segmentBytes = 8192

/**
 * Creates an adapter for a store. Make it the default export of a module, so that child processes can load
 * it.
 *
 * Methods may be synchronous or asynchronous, and time out after 30 seconds. The tests verify that a change
 * is durable when its method completes. Only `purge` and `setDecidedIdx` may be deferred until the next
 * write or `close`.
 *
 * @throws {AdapterError} If the kind or a property is unknown, or a required method is missing.
 */
export function defineAdapter<H>(definition: Definition<H>): Adapter {
  const {
    name,
    kind,
    isAtomic = false,
    anyFirstIndex = false,
    canBeEmptied = true,
    trimIsHint = false,
  } = definition
  const { syncsOnOpen, detectsCorruption, ignoresReadErrors, volatileFiles } = definition
  checkNames(methodsOf(definition), findKind(kind).calls)
  const has = (method: string): boolean => methodsOf(definition)[method] !== undefined
  if (trimIsHint && !has('trim'))
    throw new AdapterError(
      `Adapter "${name}" sets trimIsHint, but has no trim: add that call, or remove the option`,
    )
  const model = findKind(kind).model({
    isAtomic,
    anyFirstIndex,
    canBeEmptied,
    trimIsHint,
    has,
    drawValue: (draw, stepId, at = 0, bulkBytes = bulkEntryBytes(stepId)) =>
      drawValue(draw, `v${stepId}.${at}`, definition, bulkBytes),
  })
  const subject: AnySubject = {
    ...model,
    lacks: (['close', 'simulateCrash'] as const).filter((method) => !has(method)),
    async open(directory) {
      if (!existsSync(directory)) mkdirSync(directory)
      const storage = await invoke('open', () => definition.open(directory, { segmentBytes }))
      return createDriver(definition, storage, model.observe)
    },
  }
  return {
    name,
    subjects: { [kind]: subject },
    missingCalls: Object.keys(findKind(kind).calls).filter((method) => !has(method)),
    needsDirectory: true,
    needsIsolation: true,
    syncsOnOpen,
    detectsCorruption,
    ignoresReadErrors,
    volatileFiles,
  }
}

const methodsOf = <H>(definition: Definition<H>) =>
  definition as unknown as Readonly<Record<string, (storage: H, args: unknown) => unknown>>

function createDriver<H>(
  definition: Definition<H>,
  storage: H,
  observe: AnySubject['observe'],
): StoreDriver<unknown> {
  const { calls, toInvocations, toState } = findKind(definition.kind)
  let hang: Error | undefined
  const call = async (method: string, args = {}): Promise<unknown> => {
    // Do not wait again for a store that has hung.
    if (hang !== undefined && method !== 'simulateCrash') throw hang
    const { params = {}, returns } = calls[method] ?? {}
    return await invoke(method, async () => {
      const reply = await methodsOf(definition)[method]?.(storage, encodeParams(params, args, definition))
      return returns && decodeReply(method, returns, reply, definition)
    }).catch((error: Error) => {
      if (factsOf(error).isHang) hang = error
      throw error
    })
  }
  return {
    async perform(modelCall, onDurablePart) {
      const invocations = toInvocations(modelCall)
      let unacknowledged = invocations.length
      const results: Promise<unknown>[] = []
      for (const [part, [method, args, ticks = 0]] of invocations.entries()) {
        for (let tick = 0; tick < ticks; tick++) await setImmediate()
        const result = call(method, args).then((reply) => {
          unacknowledged -= 1
          if (unacknowledged > 0) onDurablePart?.(part)
          return reply
        })
        // Avoid an unhandled rejection while later invocations start. `Promise.all` reports the error.
        result.catch(() => undefined)
        results.push(result)
      }
      await Promise.allSettled(results)
      return (await Promise.all(results))[0]
    },
    observe: async () => observe(toState((await call('read')) as never)),
    close: () => call('close'),
    simulateCrash: () => call('simulateCrash'),
  }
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
  const types = { ...optionTypes, ...Object.fromEntries(Object.keys(calls).map((key) => [key, 'function'])) }
  for (const [key, expected] of Object.entries(types)) {
    const actual = Array.isArray(definition[key]) ? 'array' : typeof definition[key]
    if (actual !== expected && (actual !== 'undefined' || key === 'name'))
      throw new AdapterError(`Invalid adapter property "${key}": expected ${expected}, got ${actual}`)
  }
  const known = Object.keys(types)
  const unknownKey = Object.keys(definition).find((key) => !known.includes(key))
  if (unknownKey !== undefined)
    throw new AdapterError(
      `Adapter "${name}" of kind ${kind} has unknown property "${unknownKey}": expected one of ${list(known)}`,
    )
}

const list = (names: readonly string[]): string => names.join(', ')

/** Runs `body` with a timeout. Appends an error's message to its name, because reports show only the name. */
async function invoke<T>(method: string, body: () => Awaitable<T>): Promise<T> {
  const seconds = callTimeoutSeconds()
  try {
    return await withTimeout(seconds, () => new Error(`${method}() timed out after ${seconds} s`), body)
  } catch (error) {
    const { name, message } = error instanceof Error ? error : new Error(String(error))
    throw Object.assign(new Error(message, { cause: error }), { name: `${name}: ${message}` })
  }
}
