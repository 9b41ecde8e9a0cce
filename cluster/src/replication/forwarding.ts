/** Carries proposals from any member to the leader's engine. */
import { CorruptionError, FormatVersionError } from 'holdfast'
import type { MemberContext } from '../context/member-context.ts'
import { type MemberChange, memberChangeCodec } from '../context/membership.ts'
import type { Peers } from '../peers/peers.ts'

/** Appends an entry to the leader's log, or returns false if the engine cannot accept it now. */
type Append = (entry: Uint8Array, change: MemberChange | undefined) => boolean

export class Forwarding {
  readonly #context: MemberContext
  readonly #peers: Peers
  readonly #append: Append

  constructor(context: MemberContext, peers: Peers, append: Append) {
    this.#context = context
    this.#peers = peers
    this.#append = append
  }

  /** Sends this member's due proposals to the leader, if there is one. */
  submit(): void {
    const { id, view, replica } = this.#context
    const { leader } = view
    if (leader === undefined) return
    replica.sendProposals((entry) => {
      if (leader === id) return this.#admit(entry)
      this.#peers.send(leader, 'proposal', entry)
      return true
    })
  }

  /** Admits the proposals of a peer. If they are dropped, it sends them again. */
  receive(entry: Uint8Array): void {
    try {
      this.#admit(entry)
    } catch (error) {
      // Drop an unreadable entry, because committing it would stop every member. Its proposer times out.
      if (!(error instanceof CorruptionError || error instanceof FormatVersionError)) throw error
    }
  }

  #admit(entry: Uint8Array): boolean {
    return this.#context.replica.admit(entry, (data, change) =>
      this.#append(data, change && this.#decodeChange(change)),
    )
  }

  #decodeChange(bytes: Uint8Array): MemberChange {
    try {
      const change = memberChangeCodec.decode(bytes)
      if (!Number.isSafeInteger(change.id)) throw new TypeError('it names no member')
      return change
    } catch (cause) {
      const log = this.#context.store.logStore.name
      throw new CorruptionError({ log }, 'a proposed membership change is invalid', { cause })
    }
  }
}
