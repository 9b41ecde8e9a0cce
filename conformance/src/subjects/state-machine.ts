/** A replicated key-value state machine: what it holds is what its log says, however that is cut into batches, and whatever happens meanwhile. */
import type { Applied, Model, Subject } from '../core/subject.ts'
import {
  type Call,
  entriesToFill,
  type MachineState,
  nextCall,
  type StateMachineTraits,
} from './state-machine-calls.ts'
import {
  applyEntry,
  factsOf,
  type ModelEntry,
  type ModelView,
  nothingApplied,
  sayResult,
} from './state-machine-model.ts'
import { answersOf } from './state-machine-questions.ts'
import { type CreateStateMachine, openStateMachine } from './state-machine-storage.ts'

export type { Call } from './state-machine-calls.ts'
export type { CreateStateMachine } from './state-machine-storage.ts'

const blank: MachineState = { log: [], view: nothingApplied }

/** `codes`: one for each entry, as it is told. */
function applyAll({ log, view }: MachineState, entries: readonly ModelEntry[], isReported = false) {
  let now = view
  const codes: string[] = []
  const ended: string[] = []
  for (const entry of entries) {
    const { view: next, result, expired } = applyEntry(now, entry)
    codes.push(isReported ? sayResult(result) : result.code)
    ended.push(...expired)
    now = next
  }
  const fresh = entries.filter(({ index }) => index > view.index)
  return { state: { log: [...log, ...fresh], view: now }, codes, ended }
}

function isPieceOfLog({ index, term }: ModelView, entries: readonly ModelEntry[]): boolean {
  const fresh = entries.filter((entry) => entry.index > index)
  const before = [{ index, term }, ...fresh]
  return (
    entries.every((entry, at) => at === 0 || entry.index === Number(entries[at - 1]?.index) + 1) &&
    fresh.every(
      (entry, at) => entry.index === Number(before[at]?.index) + 1 && entry.term >= Number(before[at]?.term),
    )
  )
}

function apply(state: MachineState, call: Call): Applied<MachineState> {
  const { log, view } = state
  const done = (answer: unknown, next = state, isDurable = false) => ({
    state: next,
    answer: { done: answer },
    isDurable,
  })
  const threw = (name: string) => ({ state, answer: { threw: name }, isDurable: false })
  switch (call.kind) {
    case 'apply': {
      if (!isPieceOfLog(view, call.entries)) return threw('BatchRejectedError')
      const { state: next, codes, ended } = applyAll(state, call.entries, call.report)
      return done(call.report ? { codes, ended } : codes, next)
    }
    case 'fill':
      return done('OK', applyAll(state, entriesToFill(view, call.count)).state)
    case 'install': {
      if (call.log.length < log.length) return threw('SnapshotError')
      return done('as it should', applyAll(state, call.log.slice(log.length)).state, true)
    }
    case 'reset':
      return done('no snapshots', blank, true)
    case 'ask':
      return done(answersOf(view))
    case 'rebuild':
      return done('the same')
    case 'createSnapshot':
    case 'collect':
      return done(undefined)
    case 'flush':
    case 'checkpoint':
      return done(undefined, state, true)
    default:
      return call satisfies never
  }
}

export function stateMachineModel(traits: StateMachineTraits = {}): Model<MachineState, Call> {
  return {
    blank,
    next: (state, draw, number) => nextCall(state, draw, number, traits),
    apply,
    facts: ({ view }) => factsOf(view),
    keeps: ({ view }, now, durable) => view.index >= durable && now.view.index >= durable,
  }
}

export function stateMachineSubject(
  create: CreateStateMachine,
  traits?: StateMachineTraits,
): Subject<MachineState, Call> {
  return {
    ...stateMachineModel(traits),
    open: (directory, failpoints, environment) =>
      openStateMachine(create, directory, failpoints, environment),
  }
}
