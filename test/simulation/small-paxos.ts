/** Runs `paxos-engine.ts` for the tests of `simulateEngine`. Its state is the list of its commands. */
import type { PaxosClaim, PaxosEngineOptions } from '../../src/simulation/index.ts'
import { type Message, startEngine } from './paxos-engine.ts'

const readPrefix = 'read '

function claimOf(message: Message<unknown>): PaxosClaim {
  const { ballot } = message
  if (message.kind === 'promise')
    return { promise: ballot, acceptedRound: message.round, entries: message.from + message.entries.length }
  return message.kind === 'accepted'
    ? { acceptedRound: ballot, entries: message.length }
    : { promise: ballot }
}

/** @param start The engine, or a copy of it with a bug. */
export function smallPaxos(start = startEngine): PaxosEngineOptions<Message<string>, string, unknown> {
  return {
    protocol: 'paxos',
    claims: claimOf,
    start(context) {
      const { storage } = context
      const applied: string[] = []
      const waiting = new Map<string, () => void>()
      let count = 0
      const engine = start({ ...context, onProgress: apply })

      function apply(): void {
        const to = Math.max(count, Math.min(storage.getDecidedIdx(), storage.logStore.durableIndex))
        for (const entry of storage.getEntries(count, to)) {
          if (!entry.startsWith(readPrefix)) applied.push(entry)
          waiting.get(entry)?.()
        }
        count = to
      }

      function propose(entry: string): Promise<void> {
        engine.propose(entry)
        return new Promise((resolve) => waiting.set(entry, resolve))
      }

      return {
        receive: engine.receive,
        propose,
        read: () => propose(`${readPrefix}${context.random()}`).then(() => applied),
        status: () => ({ ...engine.status(), applied }),
      }
    },
  }
}
