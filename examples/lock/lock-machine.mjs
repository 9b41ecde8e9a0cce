// Leased locks with fencing tokens.
//
// A lease alone is unsafe, because its holder can pause until after it expires and then continue. Each grant
// therefore carries an increasing token, and the protected resource rejects any token below the highest one
// that it has seen.
import { json } from 'node:stream/consumers'

export class LockMachine {
  #locks = new Map()

  /**
   * Applies one of these commands, and returns the token on success or `undefined` on failure:
   * `{ kind: 'acquire', name, ttlMs }`, `{ kind: 'renew', name, token, ttlMs }` or
   * `{ kind: 'release', name, token }`.
   */
  apply(command, { time, revision }) {
    const { kind, name, token, ttlMs } = command ?? {}
    // Do not throw, because that would stop every member. Other types of name might not survive `save`.
    if (!['acquire', 'renew', 'release'].includes(kind) || typeof name !== 'string') return undefined
    // Use the replicated time, because `Date.now()` differs between members and during a replay.
    if (this.#locks.get(name)?.expiresAt <= time) this.#locks.delete(name)
    const held = this.#locks.get(name)
    if (kind !== 'release' && !Number.isSafeInteger(ttlMs)) return undefined
    if (kind === 'acquire') {
      if (held !== undefined) return undefined
      // The index would not be unique, because one log entry carries many commands.
      this.#locks.set(name, { token: revision, expiresAt: time + ttlMs })
      return revision
    }
    if (held === undefined || held.token !== token) return undefined
    if (kind === 'release') this.#locks.delete(name)
    else held.expiresAt = time + ttlMs
    return token
  }

  save() {
    return [Buffer.from(JSON.stringify([...this.#locks]))]
  }

  async load(data) {
    this.#locks = new Map(await json(data))
  }
}
