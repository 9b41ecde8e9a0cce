/** Formats events as the human-readable trace shown in reports. */
import type { Event } from './oracle.ts'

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

/** Checks whether a line of a trace is a call that has met no fault, and has not failed. */
export const isPlainCall = (line: string): boolean =>
  /^\w+\(.*\)( returned| was acknowledged as durable)?$/.test(line) && !line.includes(' (')

const stops = { close: 'close', crash: 'crash', abandon: 'abandon the store' } as const

/** Returns one line per step, including its outcome. */
export function formatEvents(events: readonly Event[]): string[] {
  const lines: string[] = []
  const calls = new Map<number, string>()
  /** Lines to print after the call in flight has ended. */
  const queued: string[] = []
  /** The one-based positions of its overlapping writes that have been acknowledged. */
  let durableParts: number[] = []
  let isInFlight = false
  const end = (outcome: string): void => {
    if (isInFlight) lines.push(`${lines.pop()}${outcome}`)
    isInFlight = false
    lines.push(...durableParts.map((part) => `its overlapping call ${part} had returned`))
    durableParts = []
    lines.push(...queued.splice(0))
  }
  /** Whether the last line is the step in progress. If not, the store is being opened, or is idle. */
  let hasLine = false
  for (const event of events) {
    if (event.kind === 'started') {
      // A restart is shown by the events that say how it was done.
      hasLine = event.action.kind === 'call'
      if (!hasLine) continue
      calls.set(event.at, formatModelCall(event.action.call))
      lines.push(formatModelCall(event.action.call))
      isInFlight = true
    } else if (event.kind === 'stopping') {
      end(' was interrupted')
      lines.push(stops[event.how])
      hasLine = true
    } else if (event.kind === 'reopening') {
      const isPlainStop = Object.values<string | undefined>(stops).includes(lines.at(-1))
      lines.push(isPlainStop ? `${lines.pop()} and reopen` : 'reopen')
    } else if (event.kind === 'excused') {
      end(' was in flight')
      lines.push(event.text)
    } else if (event.kind === 'faulted') {
      lines.push(`${hasLine ? lines.pop() : lines.length === 0 ? 'open' : 'wait'} (${event.text})`)
      hasLine = true
    } else if (event.kind === 'settled') {
      const outcome = 'threw' in event.result ? `threw ${event.result.threw}` : 'was acknowledged as durable'
      ;(isInFlight ? queued : lines).push(`${calls.get(event.at)} ${outcome}`)
    } else if (event.kind === 'part-durable') {
      durableParts.push(event.part + 1)
    } else if (event.kind === 'ended') {
      if (!('threw' in event.result)) durableParts = []
      end('threw' in event.result ? ` threw ${event.result.threw}` : ' returned')
      if (event.readError !== undefined) lines.push(`read threw ${event.readError.name}`)
    } else if (event.kind === 'crashed') {
      end(' was in flight')
      lines.push(...(lines.length === 0 ? ['open a new store'] : []), event.text, 'restart')
      hasLine = true
    }
  }
  end(' was in flight')
  return lines
}
