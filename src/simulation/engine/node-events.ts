/** What the nodes of a user's engine do, as data and as text. */
import { inspect } from 'node:util'
import { deserialize } from 'node:v8'
import type { ServerId } from '../../storage/raft/index.ts'
import { type Claim, compareTerms, formatTerm, type Term } from '../hosts/claims.ts'
import { commandsIn, formatEntry, type StoredEntry } from '../hosts/stored-state.ts'
import { type FaultEvent, formatEvent } from '../schedule/fault-schedule.ts'

/** The content of a store at one moment. */
export interface StoreImage {
  readonly term: Term
  readonly vote: ServerId | undefined
  /** The accepted round of Paxos. */
  readonly round: Term | undefined
  readonly firstIndex: number
  readonly snapshotIndex: number
  /** By index, with holes for those that are compacted. */
  readonly entries: readonly (StoredEntry | undefined)[]
  readonly summary: string
}

interface Send {
  readonly kind: 'send'
  readonly to: number
  readonly bytes: Uint8Array
  readonly claim: Claim | undefined
  /** Tells the kinds of messages apart. */
  readonly shape: string
  /** Whether replies go to a callback. */
  readonly awaitsReply: boolean
  /** The message that this one answers. */
  readonly request: (Send & Origin) | undefined
}

export interface Write {
  readonly kind: 'write'
  readonly before: StoreImage
  readonly after: StoreImage
  /** The lowest index whose entry is added, replaced or truncated. */
  readonly from: number
  /** Set once the write is durable. */
  readonly outcome: { durableStep?: number }
}

export type NodeAction =
  | Send
  | Write
  | { readonly kind: 'receive'; readonly sent: Send & Origin }
  | { readonly kind: 'start'; readonly after: StoreImage }
  | { readonly kind: 'halt'; readonly isPowerLost: boolean }
  | { readonly kind: 'fault'; readonly fault: FaultEvent }
  | { readonly kind: 'disk error' | 'exit'; readonly error: string }
  | { readonly kind: 'lead' | 'step down'; readonly term: Term }
  | { readonly kind: 'propose' | 'acknowledge'; readonly command: string }
  /** A completed read that ends with `command`, which no client had seen before. */
  | { readonly kind: 'answer'; readonly command: string }
  | { readonly kind: 'apply'; readonly commands: readonly string[]; readonly count: number }
  | { readonly kind: 'read'; readonly count: number; readonly term: Term | undefined }

export interface Origin {
  /** The position in the history. */
  readonly at: number
  readonly step: number
  readonly id: number
}

export type NodeEvent = NodeAction & Origin
export type EventOf<Kind> = NodeEvent & { readonly kind: Kind }

const maxMessageLength = 260
const maxDepth = 5

/** Returns the `send` event of the message that `event` is about, if any. */
export function sendOf(event: NodeEvent): EventOf<'send'> | undefined {
  if (event.kind === 'receive') return event.sent
  return event.kind === 'send' ? event : undefined
}

export function formatNodeEvent(event: NodeEvent): string {
  const node = `node ${event.id}`
  switch (event.kind) {
    case 'send':
      return `${node} sends to node ${event.to}: ${formatMessage(event.bytes)}`
    case 'receive':
      return `${node} receives from node ${event.sent.id}: ${formatMessage(event.sent.bytes)}`
    case 'write':
      return `${node} writes ${formatChanges(event)}`
    case 'start':
      return `${node} starts with ${event.after.summary}`
    case 'halt':
      return `${node} ${event.isPowerLost ? 'loses power' : 'goes down'}`
    case 'fault':
      return formatEvent(event.fault, 'node')
    case 'disk error':
      return `${node} fails to write: ${event.error}`
    case 'exit':
      return `${node} throws: ${event.error}`
    case 'lead':
      return `${node} becomes the leader in ${formatTerm(event.term)}`
    case 'step down':
      return `${node} is no longer the leader in ${formatTerm(event.term)}`
    case 'propose':
      return `${node} is asked to propose ${event.command}`
    case 'acknowledge':
      return `${node} acknowledges ${event.command} to its client`
    case 'answer':
      return `${node} answers a read with the commands through ${event.command}`
    case 'apply':
      return `${node} has applied ${abridge(event.commands)}, for a total of ${event.count}`
    case 'read': {
      const role = event.term === undefined ? 'a follower' : `the leader in ${formatTerm(event.term)}`
      return `${node} begins the read as ${role}, with ${event.count} commands applied`
    }
  }
}

function formatChanges({ before, after, from }: Write): string {
  const changes: string[] = []
  if (compareTerms(before.term, after.term) !== 0 || before.vote !== after.vote) {
    const vote = after.vote === undefined ? 'no vote' : `a vote for ${after.vote}`
    changes.push(after.round ? `a promise of ${formatTerm(after.term)}` : `term ${after.term} with ${vote}`)
  }
  if (after.round && compareTerms(before.round ?? 0, after.round) !== 0)
    changes.push(`${formatTerm(after.round)} as its accepted round`)
  if (after.snapshotIndex !== before.snapshotIndex) changes.push(`a snapshot at index ${after.snapshotIndex}`)
  if (after.firstIndex > Math.max(1, before.firstIndex))
    changes.push(`a purge below index ${after.firstIndex}`)
  if (from < before.entries.length) changes.push(`the removal of ${formatSuffix(before, from)}`)
  if (from < after.entries.length) changes.push(formatSuffix(after, from))
  return changes.join(', and ') || 'metadata'
}

function formatSuffix({ entries }: StoreImage, from: number): string {
  const last = entries.length - 1
  const range = from === last ? `index ${from}` : `indexes ${from} to ${last}`
  return `${range} (${abridge(entries.slice(from).map(formatEntry))})`
}

/** A message that is too long first loses its empty fields, and only then its end. */
export function formatMessage(bytes: Uint8Array): string {
  const message: unknown = deserialize(bytes)
  const whole = formatField(message, 0, false)
  const text = whole.length > maxMessageLength ? formatField(message, 0, true) : whole
  return text.length > maxMessageLength ? `${text.slice(0, maxMessageLength)}...` : text
}

/** Unlike `inspect`, this shows the commands in a buffer, and the end of a long list. */
function formatField(value: unknown, depth: number, omitsEmpty: boolean): string {
  const format = (inner: unknown): string => formatField(inner, depth + 1, omitsEmpty)
  if (value instanceof Uint8Array) return `<${abridge(commandsIn(value)) || `${value.length} bytes`}>`
  if (depth > maxDepth) return '...'
  if (Array.isArray(value)) return `[${abridge(value.map(format))}]`
  if (value?.constructor !== Object) return inspect(value, { breakLength: Number.POSITIVE_INFINITY })
  const isBallot = Object.hasOwn(value, 'configId') && Object.hasOwn(value, 'pid')
  const fields = Object.entries(value)
    .filter(([name, field]) => !(omitsEmpty || (isBallot && name !== 'n')) || !isEmpty(field, depth))
    .map(([name, field]) => `${name}: ${format(field)}`)
  return `{ ${fields.join(', ')} }`
}

function isEmpty(value: unknown, depth: number): boolean {
  if (!Array.isArray(value) && value?.constructor !== Object) return !value
  return depth <= maxDepth && Object.values(value).every((field) => isEmpty(field, depth + 1))
}

function abridge(items: readonly string[]): string {
  return (items.length > 2 ? [items[0], `${items.length - 2} more`, items.at(-1)] : items).join(', ')
}
