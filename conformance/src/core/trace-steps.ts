/** Turns events into the steps that reports show. */
import type { Event } from './oracle.ts'
import type { CallResult } from './subject.ts'

/** Formats a call, for example `append(v1.0:16, v1.1:16)`. A sole argument is printed without its name. */
export function formatModelCall(call: unknown): string {
  if (Array.isArray(call)) return call.map(formatModelCall).join(', ')
  if (call === '') return '""'
  if (typeof call !== 'object' || call === null) return String(call)
  const { kind, ...fields } = call as Readonly<Record<string, unknown>>
  const entries = Object.entries(fields).filter(([, value]) => value !== undefined)
  const [only] = entries.length === 1 && kind !== undefined ? entries : []
  if (only !== undefined) return `${kind}(${formatModelCall(only[1])})`
  const args = entries.map(
    ([name, value]) =>
      `${name}: ${Array.isArray(value) ? `[${formatModelCall(value)}]` : formatModelCall(value)}`,
  )
  return kind === undefined ? `{ ${args.join(', ')} }` : `${kind}(${args.join(', ')})`
}

export type Fate = 'persisted' | 'torn' | 'lost'

export type TraceStep =
  | CallStep
  | { readonly kind: 'power failure' | 'restart' | 'other'; readonly text: string }
  /** What the last power failure left of a system call that was not synced. */
  | { readonly kind: 'change'; readonly text: string; readonly fate: Fate }

/** A call of the store, or the late outcome of an asynchronous one. */
interface CallStep {
  readonly kind: 'call'
  /** Such as `append(v1.0:16)`. */
  readonly text: string
  /** The faults that it has met. */
  readonly faults: readonly string[]
  /** Such as `returned`. Empty if a later step tells it. */
  readonly outcome: string
  readonly hasSucceeded: boolean
}

export const otherStep = (text: string): TraceStep => ({ kind: 'other', text })

export function formatStep(step: TraceStep): string {
  if (step.kind === 'change') return `${step.fate}: ${step.text}`
  if (step.kind !== 'call') return step.text
  return [step.text, ...step.faults.map((fault) => `(${fault})`), step.outcome].join(' ').trimEnd()
}

const stops = { close: 'close', crash: 'crash', abandon: 'abandon the store' } as const

const outcomeOf = (result: CallResult, success: string): Pick<CallStep, 'outcome' | 'hasSucceeded'> =>
  'threw' in result
    ? { outcome: `threw ${result.threw}`, hasSucceeded: false }
    : { outcome: success, hasSucceeded: true }

const ordinals = ['first', 'second', 'third']

function describeDurableParts(parts: readonly number[]): string {
  const names = parts.toSorted().map((part) => ordinals[part])
  return `the step above makes several calls at once, and the ${names.join(' and the ')} of them had already returned`
}

export function toTraceSteps(events: readonly Event[]): TraceStep[] {
  const steps: TraceStep[] = []
  const calls = new Map<number, string>()
  /** The steps to add after the call in flight has ended. */
  const queued: TraceStep[] = []
  /** The positions of its overlapping writes that have been acknowledged. */
  let durableParts: number[] = []
  /** The call in flight. It is added once it ends. */
  let running: { readonly text: string; readonly faults: string[] } | undefined
  /** The last stop of the store, which becomes one step with its reopening unless a fault hits it. */
  let stop: TraceStep | undefined
  const end = (outcome: string, hasSucceeded = false): void => {
    if (running) steps.push({ kind: 'call', ...running, outcome, hasSucceeded })
    running = undefined
    if (durableParts.length > 0) steps.push(otherStep(describeDurableParts(durableParts)))
    durableParts = []
    steps.push(...queued.splice(0))
  }
  /** Whether the last step is in progress. If not, the store is being opened, or is idle. */
  let hasStep = false
  const addFault = (fault: string): void => {
    if (running) return void running.faults.push(fault)
    const last = hasStep ? (steps.pop() as TraceStep) : otherStep(steps.length === 0 ? 'open' : 'wait')
    steps.push(otherStep(`${formatStep(last)} (${fault})`))
    hasStep = true
  }
  for (const event of events) {
    if (event.kind === 'started') {
      if (running) end('was in flight')
      // A restart is shown by the events that say how it was done.
      hasStep = event.action.kind === 'call'
      if (!hasStep) continue
      running = { text: formatModelCall(event.action.call), faults: [] }
      calls.set(event.at, running.text)
    } else if (event.kind === 'stopping') {
      end('was interrupted')
      stop = otherStep(stops[event.how])
      steps.push(stop)
      hasStep = true
    } else if (event.kind === 'reopening') {
      const followsStop = stop !== undefined && steps.at(-1) === stop
      steps.push(otherStep(followsStop ? `${steps.pop()?.text} and reopen` : 'reopen'))
    } else if (event.kind === 'excused') {
      end('was in flight')
      steps.push(otherStep(event.text))
    } else if (event.kind === 'faulted') {
      addFault(event.text)
    } else if (event.kind === 'settled') {
      const outcome = outcomeOf(event.result, 'was acknowledged as durable')
      ;(running ? queued : steps).push({
        kind: 'call',
        text: `${calls.get(event.at)}`,
        faults: [],
        ...outcome,
      })
    } else if (event.kind === 'part-durable') {
      durableParts.push(event.part)
    } else if (event.kind === 'ended') {
      const { outcome, hasSucceeded } = outcomeOf(event.result, 'returned')
      if (hasSucceeded) durableParts = []
      end(outcome, hasSucceeded)
      if (event.readError !== undefined) steps.push(otherStep(`read threw ${event.readError.name}`))
    } else if (event.kind === 'crashed') {
      end('was in flight')
      if (steps.length === 0) steps.push(otherStep('open a new store'))
      steps.push(
        { kind: event.isPowerFailure ? 'power failure' : 'other', text: event.text },
        { kind: 'restart', text: 'restart' },
      )
      hasStep = true
    }
  }
  end('was in flight')
  return steps
}
