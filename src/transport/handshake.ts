/** What two members say to each other before anything else, in frames of JSON. */
import { nextFrame, toFrame } from './frames.ts'

/** Raise it when members with another number would not understand each other. */
const protocol = 1

/** Longest frame that a stranger may send. */
export const greetingBytesMax = 4096

/** The first words of the member that connects. */
export interface Hello {
  readonly cluster: string
  readonly from: number
  readonly to: number
  /** Where `from` listens. */
  readonly address: string | undefined
  /** Tells apart the processes that are this member, one after the other or by mistake at once. */
  readonly process: string
  readonly storageId: number
  /** Index of the log entry that made the members that `from` knows. */
  readonly membersIndex: number
  /** `undefined`: "send me your messages". Otherwise: "I have a snapshot of so many bytes for you", and its message follows. */
  readonly snapshotBytes: number | undefined
}

/** The answer of the other. For a snapshot a second one says that all of it is durable. */
export interface Answer {
  readonly process: string
  readonly storageId: number
  /** Why not, for an operator. */
  readonly refusal: string | undefined
  /** How many bytes of the snapshot are here. */
  readonly have: number
}

export function toGreeting(said: Hello | Answer): Uint8Array {
  return toFrame(Buffer.from(JSON.stringify({ protocol, ...said })))
}

/** @throws no hello of this protocol came */
export async function readHello(frames: AsyncIterator<Uint8Array>): Promise<Hello> {
  const { cluster, from, to, address, process, storageId, membersIndex, snapshotBytes } = parseGreeting(
    await nextFrame(frames),
  )
  if (
    typeof cluster === 'string' &&
    isCount(from) &&
    isCount(to) &&
    (address === undefined || typeof address === 'string') &&
    typeof process === 'string' &&
    isCount(storageId) &&
    isCount(membersIndex) &&
    (snapshotBytes === undefined || isCount(snapshotBytes))
  )
    return { cluster, from, to, address, process, storageId, membersIndex, snapshotBytes }
  throw new Error('it does not greet as a member does')
}

/** @throws no answer of this protocol came, or it is a refusal */
export async function readAnswer(frames: AsyncIterator<Uint8Array>): Promise<Answer> {
  return parseAnswer(await nextFrame(frames))
}

/** @throws it is no answer of this protocol, or a refusal */
export function parseAnswer(frame: Uint8Array): Answer {
  const { process, storageId, refusal, have } = parseGreeting(frame)
  if (typeof refusal === 'string') throw new Error(`it refused: ${refusal.replace(/\p{Cc}/gu, ' ')}`)
  if (typeof process === 'string' && isCount(storageId) && isCount(have))
    return { process, storageId, refusal: undefined, have }
  throw new Error('it does not answer as a member does')
}

function parseGreeting(frame: Uint8Array): Record<string, unknown> {
  const said = parse(frame)
  if (said['protocol'] === protocol) return said
  throw new Error(
    `it speaks another protocol than ours, which is ${protocol}: run the same version of Holdfast on all members`,
  )
}

function parse(frame: Uint8Array): Record<string, unknown> {
  try {
    return Object(JSON.parse(Buffer.from(frame).toString()))
  } catch {
    throw new Error('it does not speak as a member does')
  }
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
