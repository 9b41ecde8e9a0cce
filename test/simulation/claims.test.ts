/** Checks `assertDurable` against real stores, with changes on each side of their flush. */
import { AssertionError } from 'node:assert'
import { describe, expect, test } from 'vitest'
import {
  createCborCodec,
  IdentityMismatchError,
  InvalidArgumentError,
  LogNotFoundError,
} from '../../src/api/holdfast.ts'
import { Applier } from '../../src/api/state-machine.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { assertDurable, type PaxosClaim, type RaftClaim } from '../../src/simulation/index.ts'
import { Acceptor, PaxosStorage, zeroBallot } from '../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { createListMachine } from './small-node.ts'

function createDisk() {
  const disk = new SimulatedDisk()
  const claiming = (claim: RaftClaim | PaxosClaim) => () => assertDurable(disk, '/node', claim)
  /** Starts `write`, and runs `check` while its data is written but not flushed. */
  const duringFlush = async (write: () => Promise<unknown>, check: () => void): Promise<void> => {
    disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'hang' } : undefined)
    const writing = write()
    await disk.idle()
    check()
    disk.onCall = undefined
    disk.resume()
    await writing
  }
  return { options: { fileSystem: disk, create: true, segmentBytes: 8192 }, disk, claiming, duringFlush }
}

describe('Raft', () => {
  const entry = (index: number, term: number) => ({ index, term, kind: 'command', data: 'x' }) as const
  const open = () => {
    const node = createDisk()
    const storage = RaftStorage.open('/node', { ...node.options, codec: createCborCodec<string>() })
    storage.saveSync({ hardState: { currentTerm: 4, votedFor: 1 }, entries: [entry(1, 3), entry(2, 3)] })
    return { ...node, storage }
  }

  test('a vote holds only after its flush, and the failure shows the disk', async () => {
    const { storage, claiming, duringFlush } = open()
    await duringFlush(
      () => storage.save({ hardState: { currentTerm: 5, votedFor: '2' } }),
      () => {
        expect(claiming({ term: 5 })).toThrow(AssertionError)
        expect(claiming({ term: 5, vote: 2 })).toThrow(
          'The node in /node granted its vote in term 5 before that vote was durable\n' +
            '  Claim:   { term: 5, vote: 2 }\n' +
            '  On disk: term 4, a vote for 1, a log through index 2 of term 3, no snapshot',
        )
      },
    )
    claiming({ term: 5, vote: 2 })()
    expect(claiming({ term: 5, vote: 3 })).toThrow('to 3, although it had voted for 2')
  })

  test('a conflicting entry does not satisfy a claim that names the term', async () => {
    const { storage, claiming, duringFlush } = open()
    await duringFlush(
      () => storage.save({ entries: [entry(2, 4), entry(3, 4)] }),
      () => {
        claiming({ term: 4, entries: 2 })()
        expect(claiming({ term: 4, entries: 3 })).toThrow('through index 3 before they were durable')
        expect(claiming({ term: 4, entries: entry(2, 4) })).toThrow('through index 2 of term 4 before')
      },
    )
    claiming({ term: 4, entries: entry(3, 4) })()
  })

  test('a later term supersedes a claim', () => {
    open().claiming({ term: 3, vote: 7, entries: 9 })()
  })

  test('a received snapshot holds once recovery would install it', async () => {
    const { storage, claiming } = open()
    const publish = (index: number, term: number) =>
      storage.snapshots.write({ index, term }, Buffer.from('x'))
    expect(claiming({ term: 4, snapshot: 9 })).toThrow(
      'a snapshot at index 9 before that snapshot was durable',
    )
    await publish(20, 6)
    expect(claiming({ term: 4, snapshot: 9 })).toThrow('no snapshot')
    await publish(9, 4)
    claiming({ term: 4, snapshot: { index: 9, term: 4 }, entries: 9 })()
    expect(claiming({ term: 4, snapshot: { index: 9, term: 3 } })).toThrow('before that snapshot was durable')
  })
})

describe('Paxos', () => {
  const ballot = (n: number) => ({ configId: 1, n, priority: 0, pid: 2 })
  const open = () => {
    const node = createDisk()
    const storage = PaxosStorage.open<string>('/node', node.options)
    storage.setPromise(ballot(2))
    storage.setAcceptedRound(ballot(2))
    storage.appendEntries(['a', 'b'])
    return { ...node, storage }
  }

  test('a promise, an accepted round and entries hold only after their flush', async () => {
    const { storage, claiming, duringFlush } = open()
    const writes: [() => unknown, PaxosClaim, string][] = [
      [() => storage.setPromise(ballot(3)), { promise: ballot(3) }, 'before that promise was durable'],
      [() => storage.setAcceptedRound(ballot(3)), { acceptedRound: ballot(3) }, 'that accepted round was'],
      [() => storage.appendEntry('c'), { acceptedRound: ballot(3), entries: 3 }, 'acknowledged 3 entries'],
    ]
    for (const [write, claim, offense] of writes) {
      await duringFlush(
        () => storage.batch(write),
        () => expect(claiming(claim)).toThrow(offense),
      )
      claiming(claim)()
    }
    claiming({ promise: ballot(1), acceptedRound: ballot(1), entries: 99 })()
  })

  test('a stop sign counts as an entry', () => {
    const { storage, claiming } = open()
    storage.setStopsign({ nextConfig: { configurationId: 2, nodes: [1, 2] } })
    claiming({ acceptedRound: ballot(2), entries: 3 })()
  })

  test('a deferred snapshot holds only after the next flush', () => {
    const { storage, claiming } = open()
    storage.writeAtomically([
      { kind: 'setSnapshot', snapshot: 'state' },
      { kind: 'setCompactedIdx', index: 9 },
      { kind: 'trim', upTo: 9 },
    ])
    expect(claiming({ snapshot: 9 })).toThrow('before that snapshot was durable')
    storage.flushSync()
    claiming({ snapshot: 9, acceptedRound: ballot(2), entries: 9 })()
  })

  test.for([
    [{ promise: undefined }, 'expected a promise'],
    [{ promise: ballot(1), entries: 1 }, 'claim.acceptedRound'],
    [{ entries: 1 }, 'claim.term'],
    [{ promise: 3 }, 'claim.promise'],
    [{ vote: 1 }, 'claim.term'],
    [{ term: 1, index: 1 }, 'Unknown field "index"'],
    [{ term: 1, entries: { index: 1 } }, 'claim.entries.term'],
  ] as const)('refuses the claim %j', ([claim, problem]) => {
    const check = open().claiming(claim as PaxosClaim)
    expect(check).toThrow(InvalidArgumentError)
    expect(check).toThrow(problem)
  })

  test('refuses a claim of Raft', () => {
    expect(open().claiming({ term: 1 } as never)).toThrow(IdentityMismatchError)
  })
})

describe('an acceptor', () => {
  const ballot = (n: number) => ({ ...zeroBallot, n })
  async function open() {
    const node = createDisk()
    const acceptor = Acceptor.open('/node', node.options)
    const { applier } = await Applier.open(acceptor, createListMachine())
    const accept = (n: number, commands: string[], { end = commands.length, decided = 0 } = {}) => {
      const entries = commands.map((command) => applier.encode(command).data)
      return acceptor.accept({
        kind: 'entries',
        ballot: ballot(n),
        round: ballot(n),
        from: 0,
        entries,
        end,
        decided,
      })
    }
    return { ...node, acceptor, accept }
  }

  test('its round and entries hold only after their flush', async () => {
    const { accept, claiming, duringFlush } = await open()
    const check = claiming({ acceptedRound: ballot(1), entries: 2 })
    await duringFlush(
      () => accept(1, ['a', 'b']),
      () => expect(check).toThrow('before that accepted round was durable'),
    )
    check()
    expect(claiming({ acceptedRound: ballot(1), entries: 3 })).toThrow('acknowledged 3 entries')
  })

  test("its entries may give way to a later leader's decided ones, while the round stays", async () => {
    const { acceptor, accept, claiming } = await open()
    await accept(1, ['a', 'b', 'c'])
    await acceptor.prepare(ballot(2))
    expect(claiming({ acceptedRound: ballot(1), entries: 4 })).toThrow('acknowledged 4 entries')
    await accept(2, ['other'], { end: 5, decided: 5 })
    expect(acceptor.length).toBe(1)
    claiming({ acceptedRound: ballot(1), entries: 3 })()
  })
})

test('a wrong directory is an error', () => {
  expect(createDisk().claiming({ term: 0 })).toThrow(LogNotFoundError)
})

test('a crash that loses all unsynced changes keeps the rest, and does not disturb later draws', () => {
  const outcomes = [false, true].map((isChecked) => {
    const disk = new SimulatedDisk({ seed: 7 })
    const file = disk.openSync('/file', 'create')
    disk.openSync('/', 'directory').flushSync()
    file.writeSync(Buffer.alloc(10), 0)
    file.flushSync()
    file.writeSync(Buffer.alloc(5000), 10)
    disk.mkdirSync('/unsynced')
    return Array.from({ length: 20 }, () => {
      if (isChecked) {
        const worst = disk.crash({ unsynced: 'lost' })
        expect([worst.statSync('/file')?.size, worst.statSync('/unsynced')]).toEqual([10, undefined])
      }
      return disk.crash().statSync('/file')?.size
    })
  })
  expect(outcomes[1]).toEqual(outcomes[0])
  expect(new Set(outcomes[0]).size).toBeGreaterThan(1)
  expect(() => new SimulatedDisk().crash({ unsynced: 'kept' as 'lost' })).toThrow(InvalidArgumentError)
})
