/**
 * A named case is a rule and a hand-written history that demonstrates it. The model checks every call as
 * usual. Cases add explicit expectations for subtle rules, to catch bugs that the store and the model share.
 */
import type { StepChoices } from '../../../src/core/draw.ts'
import type { Action } from '../../../src/core/oracle.ts'
import { choicesForAction } from '../../../src/core/run.ts'
import type { AnySubject, CallResult, ObservedState } from '../../../src/core/subject.ts'

export interface NamedCase {
  /** A stable ID such as `LOG-APPEND-002`. The IDs of deleted cases are never reused. */
  readonly id: string
  readonly rule: string
  readonly steps: readonly CaseStep<unknown>[]
}

/** A call or expectation, a function that builds one from the current state, or another {@link Action}. */
type CaseStep<C> =
  C | Expectation<C> | ((observed: ObservedState) => C | Expectation<C>) | Exclude<Action['kind'], 'call'>

/** A call with an explicit expected result, which overrides the model's. */
interface ResultExpectation<C> {
  readonly call: C
  readonly result: CallResult
}

/** A subset of the expected state. A value of `undefined` means that the key must be absent. */
interface StateExpectation {
  readonly expectedState: Readonly<Record<string, string | number | undefined>>
}

type Expectation<C> = ResultExpectation<C> | StateExpectation

/** Expects the call to throw the named error and change nothing. */
export const expectError = <C>(error: string, call: C): ResultExpectation<C> => ({
  call,
  result: { threw: error },
})
export const expectResult = <C>(returned: unknown, call: C): ResultExpectation<C> => ({
  call,
  result: { returned },
})
export const expectState = (observed: StateExpectation['expectedState']): StateExpectation => ({
  expectedState: observed,
})

/** Each case's rule and steps, keyed by case ID. */
type CaseTable<C> = Readonly<Record<string, readonly [rule: string, ...steps: CaseStep<C>[]]>>

export const defineCases = <C>(table: CaseTable<C>): NamedCase[] =>
  Object.entries(table).map(([id, [rule, ...steps]]) => ({ id, rule, steps }))

/** Returns the history that makes {@link withCases} execute case number `at`. */
export const choicesForCase = (cases: readonly NamedCase[], at: number): StepChoices[] =>
  (cases[at]?.steps ?? []).map((step) =>
    typeof step === 'string' ? choicesForAction(step as Action['kind']) : [...choicesForAction('call'), at],
  )

/** Wraps a subject so that each step draws a case index and executes the corresponding step of that case. */
export function withCases(subject: AnySubject, cases: readonly NamedCase[]): AnySubject {
  return {
    ...subject,
    next(state, draw, stepId) {
      const step = cases[draw.below(cases.length)]?.steps[stepId - 1]
      return typeof step === 'function' ? step(subject.observe(state)) : step
    },
    apply(state, call) {
      if (expectsState(call)) return { state, result: { returned: call.expectedState }, isDurable: false }
      if (!expectsResult(call)) return subject.apply(state, call)
      const { result } = call
      return 'threw' in result
        ? { state, result, isDurable: false }
        : { ...subject.apply(state, call.call), result }
    },
    async open(directory, failpoints) {
      const storage = await subject.open(directory, failpoints)
      return {
        observe: () => storage.observe(),
        ...(storage.durable && { durable: () => storage.durable?.() ?? 0 }),
        close: () => storage.close(),
        simulateCrash: () => storage.simulateCrash(),
        async perform(call) {
          if (expectsState(call)) return pickKeys(await storage.observe(), call.expectedState)
          return storage.perform(expectsResult(call) ? call.call : call)
        },
      }
    },
  }
}

const expectsState = (call: object): call is StateExpectation => 'expectedState' in call
const expectsResult = (call: object): call is ResultExpectation<unknown> => 'result' in call

const pickKeys = (
  observed: ObservedState,
  expected: StateExpectation['expectedState'],
): StateExpectation['expectedState'] =>
  Object.fromEntries(Object.keys(expected).map((name) => [name, observed[name]]))
