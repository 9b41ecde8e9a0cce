/**
 * Subject for the key-value state machine. Its state must depend only on the log, regardless of batch
 * boundaries and maintenance operations.
 */
import type { Adapter } from '../../core/adapter.ts'
import type { Model, Subject, Transition } from '../../core/subject.ts'
import { entriesToFill, type MachineCall, type MachineState, nextCall } from './state-machine-calls.ts'
import { type CreateStateMachine, openStateMachine } from './state-machine-driver.ts'
import {
  applyEntry,
  emptyModelView,
  formatModelResult,
  type ModelEntry,
  type ModelView,
  observeModelView,
} from './state-machine-model.ts'
import { queryModel } from './state-machine-queries.ts'

export type { MachineCall } from './state-machine-calls.ts'
export type { CreateStateMachine } from './state-machine-driver.ts'

const initial: MachineState = { log: [], view: emptyModelView }

/** Applies a batch. Returns the new state, one formatted result per entry, and the expired keys. */
function applyAll({ log, view }: MachineState, entries: readonly ModelEntry[], isReported = false) {
  let current = view
  const codes: string[] = []
  const expiredKeys: string[] = []
  for (const entry of entries) {
    const { view: next, result, expired } = applyEntry(current, entry)
    codes.push(isReported ? formatModelResult(result) : result.code)
    expiredKeys.push(...expired)
    current = next
  }
  return { state: { log: [...log, ...entries], view: current }, codes, expiredKeys }
}

function isValidBatch({ index, term }: ModelView, entries: readonly ModelEntry[]): boolean {
  const before = [{ index, term }, ...entries]
  return entries.every(
    (entry, at) => entry.index === Number(before[at]?.index) + 1 && entry.term >= Number(before[at]?.term),
  )
}

function apply(state: MachineState, call: MachineCall): Transition<MachineState> {
  const { log, view } = state
  const succeeded = (result: unknown, next = state, isDurable = false) => ({
    state: next,
    result: { returned: result },
    isDurable,
  })
  const threw = (name: string) => ({ state, result: { threw: name }, isDurable: false })
  switch (call.kind) {
    case 'apply': {
      if (!isValidBatch(view, call.entries)) return threw('InvalidArgumentError')
      const { state: next, codes, expiredKeys } = applyAll(state, call.entries, call.report)
      return succeeded(call.report ? { codes, expiredKeys } : codes, next)
    }
    case 'fill':
      return succeeded('OK', applyAll(state, entriesToFill(view, call.count)).state)
    case 'install': {
      return succeeded('installed', applyAll(state, call.log.slice(log.length)).state, true)
    }
    case 'reset':
      return succeeded(undefined, initial, true)
    case 'query':
      return succeeded(queryModel(view))
    case 'rebuild':
      return succeeded('identical')
    case 'createSnapshot':
    case 'collect':
      return succeeded(undefined)
    case 'flush':
    case 'checkpoint':
      return succeeded(undefined, state, true)
    default:
      return call satisfies never
  }
}

function stateMachineModel(): Model<MachineState, MachineCall> {
  return {
    initial,
    next: nextCall,
    apply,
    observe: ({ view }) => observeModelView(view),
    canRecoverTo: ({ view }, current, durable) => view.index >= durable && current.view.index >= durable,
  }
}

export function stateMachineSubject(create: CreateStateMachine): Subject<MachineState, MachineCall> {
  return {
    ...stateMachineModel(),
    open: (directory, failpoints, environment) =>
      openStateMachine(create, directory, failpoints, environment),
  }
}

/**
 * Creates an adapter that tests a key-value state machine. Sets `syncsOnOpen` and `detectsCorruption`.
 *
 * @param name The store's name in reports.
 * @param create Constructs the state machine in a directory, without starting it.
 */
export function stateMachineAdapter(name: string, create: CreateStateMachine): Adapter {
  return {
    name,
    syncsOnOpen: true,
    detectsCorruption: true,
    subjects: { 'state-machine': stateMachineSubject(create) },
  }
}
