import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../src/base/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { PaxosStorage } from '../../src/paxos/index.ts'
import { oddValues } from '../odd-values.ts'

const calls: Readonly<Record<string, (paxos: PaxosStorage<unknown>, odd: never) => unknown>> = {
  'writeAtomically()': (paxos, odd) => paxos.writeAtomically(odd),
  'writeAtomically() of an operation': (paxos, odd) => paxos.writeAtomically([odd]),
  'appendEntries()': (paxos, odd) => paxos.appendEntries(odd),
  'appendOnPrefix()': (paxos, odd) => paxos.appendOnPrefix(odd, ['b']),
  'setPromise()': (paxos, odd) => paxos.setPromise(odd),
  'setAcceptedRound()': (paxos, odd) => paxos.setAcceptedRound(odd),
  'setDecidedIdx()': (paxos, odd) => paxos.setDecidedIdx(odd),
  'setCompactedIdx()': (paxos, odd) => paxos.setCompactedIdx(odd),
  'trim()': (paxos, odd) => paxos.trim(odd),
  'setStopsign()': (paxos, odd) => paxos.setStopsign(odd ?? null),
  'getEntries()': (paxos, odd) => paxos.getEntries(0, odd),
  'gather()': (paxos, odd) => paxos.gather(odd),
}

/** Any list is a list of entries, and any function may be gathered. */
const odd = oddValues.filter((value) => !Array.isArray(value) && typeof value !== 'function')

test.each(Object.entries(calls))(
  '%s refuses what is no argument of it, and changes nothing',
  async (_, call) => {
    const paxos = new PaxosStorage<unknown>(new MemoryLog())
    paxos.appendEntry('a')
    for (const value of odd)
      await expect((async () => call(paxos, value as never))(), String(value)).rejects.toThrow(
        InvalidArgumentError,
      )
    expect([paxos.getSuffix(0), paxos.getPromise(), paxos.getDecidedIdx()]).toEqual([['a'], undefined, 0])
  },
)
