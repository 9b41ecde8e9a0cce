/** The duties of a replica during one term as leader: assigning time and versions, and dropping retries. */
import { CorruptionError } from 'holdfast'
import { checkSynchronous, messageOf } from 'holdfast/internal'
import type { ControlState } from './control-state.ts'
import { decodeEnvelope, type Envelope, type EnvelopeId, stampEnvelope } from './envelope.ts'
import type { ReplicaSettings } from './options.ts'
import { announcedVersion, classifyEntry } from './sessions.ts'

/**
 * Appends an entry to the leader's log, or returns false if the engine cannot accept it now.
 *
 * @param change The membership change that the entry carries, if any.
 */
export type AppendEntry = (entry: Uint8Array, change: Uint8Array | undefined) => boolean

export class Leadership {
  readonly #settings: ReplicaSettings
  /** The session of this replica's own proposals. */
  readonly #session: number
  readonly #wallTime: () => number
  /** The end of the log at the election. The control state is stale until it has been applied. */
  readonly #inheritedIndex: number
  /** Entries appended in this term and not yet applied. */
  readonly #inFlight = new Set<string>()
  /**
   * Replicated time minus monotonic time. It only grows, so time advances even if the wall clock is behind.
   */
  #offsetMs: number

  constructor(settings: ReplicaSettings, control: ControlState, session: number, wallTime: () => number) {
    this.#settings = settings
    this.#session = session
    this.#wallTime = wallTime
    this.#inheritedIndex = settings.log.lastIndex
    this.#offsetMs = lastLoggedTime(settings, control) - settings.runtime.now()
  }

  /** Returns the current replicated time. */
  time(control: ControlState): number {
    const { clock, runtime } = this.#settings
    const floor = Math.max(control.position.time, clock === 'wall' ? this.#wallTime() : 0)
    const now = runtime.now()
    this.#offsetMs = Math.max(this.#offsetMs, floor - now)
    // Round down, because a stamp from the future would raise the offset as soon as it is applied.
    return Math.floor(Math.max(floor, now + this.#offsetMs))
  }

  /** Returns a version above the one in force if every member supports it, and otherwise 0. */
  nextVersion({ position, membership, sessions }: ControlState): number {
    const { id, version, memberIds } = this.#settings
    if (version <= position.version || position.index < this.#inheritedIndex) return 0
    const peers = [...checkSynchronous('memberIds', memberIds(membership?.bytes))].filter(
      (member) => member !== id,
    )
    const agreed = Math.min(version, ...peers.map((member) => announcedVersion(sessions, member)))
    return agreed > position.version ? agreed : 0
  }

  admit(control: ControlState, entry: Uint8Array, append: AppendEntry): boolean {
    const envelope = decodeEnvelope(entry, this.#settings.name)
    const key = flightKey(envelope)
    if (this.#inFlight.has(key) || classifyEntry(control.sessions, envelope) === 'duplicate') return true
    if (envelope.session !== this.#session && !envelope.isConfig) this.#checkCommands(envelope)
    stampEnvelope(entry, { time: this.time(control), agreedVersion: this.nextVersion(control) })
    // Allow retries of membership changes, because engines silently drop one while another is pending.
    const [change] = envelope.isConfig ? envelope.proposals : []
    if (change) return checkSynchronous('append', append(entry, new Uint8Array(change.payload)))
    if (!checkSynchronous('append', append(entry, undefined))) return false
    this.#inFlight.add(key)
    return true
  }

  applied(id: EnvelopeId): void {
    this.#inFlight.delete(flightKey(id))
  }

  /**
   * Checks that a peer's commands can be decoded before they are appended. Once committed, an undecodable
   * command would stop every member, and would do so again after each restart.
   */
  #checkCommands({ member, proposals }: Envelope): void {
    const { codec, name } = this.#settings
    try {
      for (const { payload } of proposals) codec.decode(new Uint8Array(payload))
    } catch (cause) {
      const detail = `a command from member ${member} cannot be decoded: ${messageOf(cause)}`
      throw new CorruptionError({ log: name }, detail, { cause })
    }
  }
}

function flightKey({ session, sequence }: EnvelopeId): string {
  return `${session}:${sequence}`
}

function lastLoggedTime({ log, name }: ReplicaSettings, { position }: ControlState): number {
  for (let index = log.lastIndex; index > Math.max(position.index, log.purgeBoundary.index); index--) {
    const [entry] = log.entries(index, index + 1, 1)
    if (entry?.data.length) return Math.max(position.time, decodeEnvelope(entry.data, name, index).time)
  }
  return position.time
}
