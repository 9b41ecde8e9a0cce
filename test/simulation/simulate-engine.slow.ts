/** Checks the rules, the faults and the advice of `simulateEngine`. `simulate-engine.test.ts` has the short runs. */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { simulateEngine } from '../../src/simulation/index.ts'
import { casesToRun } from '../support/repetitions.ts'
import { editEngine, subtleBugs, timingBugs } from './engine-bugs.ts'
import { leaseRaft } from './lease-raft.ts'
import { correct, inNode, type Options, quick, run } from './short-run.ts'
import { smallPaxos } from './small-paxos.ts'
import { type RaftMessage, smallRaft } from './small-raft.ts'

test('correct engines pass through every kind of fault, even at the same time', async () => {
  const options = { seed: 3, seeds: 1 }
  const reports = await Promise.all([
    simulateEngine({ ...correct, ...options }),
    simulateEngine({ ...smallPaxos(), ...options }),
  ])
  for (const { snapshotClaims: _, crashesInWrites: __, ...counts } of reports)
    expect(Object.entries(counts).filter(([, count]) => count === 0)).toEqual([])
})

test('a vote that is stored under the wrong term is not blamed on a late flush', async () => {
  const engine = editEngine('Raft', ['currentTerm: term, votedFor', 'currentTerm: term - 1, votedFor'])
  await expect(simulateEngine({ ...engine, ...quick })).rejects.toThrow(
    /granted its vote in term 1, but has written a vote for \d only in term 0/,
  )
})

test('a run continues past the rules that it ignores, and checks the others', async () => {
  const options = {
    ...editEngine('Raft', ['await committed', 'applyThrough(index)'], ['term, votedFor }', 'term }']),
    ...quick,
  }
  await expect(simulateEngine(options)).rejects.toThrow('Durability violated')
  await expect(simulateEngine({ ...options, ignore: ['Durability'] })).rejects.toThrow(
    'Commit Quorum violated',
  )
})

test('a failure shows what happened to the offending entry', async () => {
  const engine = editEngine('Raft', ['await committed', 'applyThrough(index)'])
  await expect(simulateEngine({ ...engine, ...quick })).rejects.toThrow(
    /Commit Quorum violated: node \d \w+ (\S+) of term 1 at index .*is asked to propose \1.*writes index \d+ \(\1.*The stores/s,
  )
})

test('the explanation of a reused index shows the failed write, even if the violating node has the later entry', async () => {
  const bug = subtleBugs.find(({ name }) => name === 'Raft: index reused after a failed write of the leader')
  await expect(bug?.simulate({ seed: 8, seeds: 1, shrink: false })).rejects.toThrow(
    /Log Matching violated: (node \d) acknowledged (\S+) .*\1 is asked to propose \2.*\1 fails to write: ENOSPC/s,
  )
})

test('the explanation of a lost command shows its acknowledgement, whichever check notices the loss', async () => {
  const drop = [
    'async propose(command) {',
    "async propose(command) { if (command === 'probe-00001') return;",
  ] as const
  await expect(simulateEngine({ ...editEngine('Raft', drop), ...quick })).rejects.toThrow(
    /acknowledgement may be at fault.*propose probe-00001 \[no write shows it\]/s,
  )
  const withoutReads = editEngine('Raft', drop, ['async read()', 'async unused()'])
  await expect(simulateEngine({ ...withoutReads, ...quick })).rejects.toThrow(
    /was lost.*acknowledges probe-00001 to its client\nThe stores/s,
  )
})

test('a refused write fails the run, even if the engine catches the error', async () => {
  const entries = [{ index: 5, term: 0, kind: 'noop' }] as const
  const error = await inNode(({ storage }) => storage.save({ entries }).catch(() => undefined)).catch(
    (caught) => caught,
  )
  expect(error.message).toContain(
    `Valid Writes violated: node 1 made a write (save) that its store refused: ${error.cause.message}`,
  )
})

test.for([
  ['Raft', 'storage.compact({ index: 9999, term: 1 }, Uint8Array.of(1))'],
  ['Raft', 'storage.installSnapshot({ index: 9999, term: 1 }, Uint8Array.of(1))'],
  ['Raft', 'storage.snapshots.retain(0)'],
  ['Paxos', 'storage.compact({ upTo: 9999 }, Uint8Array.of(1))'],
  ['Paxos', 'storage.installSnapshot({ upTo: 9999 }, Uint8Array.of(1))'],
  ['Paxos', 'storage.snapshots.write({ index: -1, term: 0 }, Uint8Array.of(1))'],
  ['Paxos', 'storage.batch(async () => {})'],
] as const)('%s: so does a refusal of %s', async ([protocol, call]) => {
  const place = protocol === 'Raft' ? 'async read() {' : 'propose(entry: T): void {'
  const engine = editEngine(protocol, [place, `${place} (async () => ${call})().catch(() => {});`])
  await expect(simulateEngine({ ...engine, ...quick, seeds: 3 })).rejects.toThrow('Valid Writes violated')
})

test('a write may be refused because the one before it has failed', async () => {
  const engine = editEngine('Raft', [
    '=== false) return',
    "=== false) return storage.save({ entries: [{ index: log.lastIndex + 2, term, kind: 'noop' }] })",
  ])
  const report = await simulateEngine({ ...engine, ...quick, faults: ['full disk'], seeds: 2 })
  expect(report.diskErrors).toBeGreaterThan(0)
})

test('a failed write does not excuse a term that goes back', async () => {
  const engine = editEngine('Raft', [
    '=== false) return',
    '=== false) return storage.save({ hardState: { currentTerm: 0 } })',
  ])
  await expect(simulateEngine({ ...engine, ...quick, faults: ['full disk'], seeds: 10 })).rejects.toThrow(
    /Valid Writes violated.*Cannot save term 0/,
  )
})

test.for([
  [
    'on a follower',
    'if (!progress) return applied',
    /Linearizable Reads violated.*begins the read as a follower/s,
  ],
  [
    'of an uncommitted command',
    'if (progress) return log.entries(1, log.lastIndex + 1).map(({ data }) => Buffer.from(data).toString())',
    /Commit Quorum violated: node \d answered a read with/,
  ],
] as const)('finds a read %s', async ([, code, violation]) => {
  const engine = editEngine('Raft', ['async read() {', `async read() { ${code};`])
  await expect(simulateEngine({ ...engine, ...quick, seeds: 10 })).rejects.toThrow(violation)
})

test('a read must contain what an earlier read returned, even if nothing is acknowledged', async () => {
  const engine = editEngine(
    'Raft',
    ['async read() {', 'async read() { return applied;'],
    [
      'async propose(command) {',
      'propose(command) { void this.replicate(command) }, async replicate(command) {',
    ],
  )
  await expect(simulateEngine({ ...engine, ...quick, seeds: 10 })).rejects.toThrow(
    /Linearizable Reads violated: .* without (\S+), which node \d had returned from another read.*answers a read with the commands through \1/s,
  )
})

test('a correct lease passes, because the clocks are sound for as long as the nodes get reads', async () => {
  const engine = leaseRaft()
  const drifts = { beforeLastRead: 0, inAll: 0 }
  const start: typeof engine.start = async (context) => {
    // The wall clock follows the simulation's time.
    const offset = () => Date.now() - context.clock.now()
    const node = await engine.start(context)
    let expected: number | undefined
    return {
      ...node,
      tick() {
        expected ??= offset()
        if (offset() !== expected) drifts.inAll++
        return node.tick?.()
      },
      read() {
        drifts.beforeLastRead = drifts.inAll
        return node.read?.() ?? []
      },
      status() {
        // The first seed runs twice.
        if (context.storage.log.lastIndex === 0) drifts.inAll = 0
        return node.status()
      },
    }
  }
  const report = await simulateEngine({ ...engine, start, seed: 2, seeds: 1 })
  expect(report.reads).toBeGreaterThan(0)
  expect(drifts.beforeLastRead).toBe(0)
  expect(drifts.inAll).toBeGreaterThan(0)
})

const arrivalBugs = timingBugs.filter(({ name }) => name.includes('arrival'))

test.for(casesToRun(arrivalBugs, (bug) => bug !== arrivalBugs.at(-1)))('finds $name', async (bug) => {
  await expect(bug.simulate({ seed: 1, shrink: false })).rejects.toThrow(bug.violation)
})

test('a pass reports the seeds that repeat it', async () => {
  const report = await run({ seed: undefined, seeds: 2 })
  expect(report.seeds).toBe(2)
  expect(await run({ seed: report.seed, seeds: report.seeds }), `seed ${report.seed}`).toEqual(report)
})

test('consecutive seeds have busy and idle clients', async () => {
  const commands: number[] = []
  for (const seed of [1, 2]) commands.push((await run({ seed })).commands)
  expect(commands[0]).toBeGreaterThan(3 * (commands[1] ?? 0))
})

test.for(['receive', 'tick', 'status', 'propose', 'read', 'start', 'claims'])(
  'an exception in %s is reported with its stack',
  async (method) => {
    const faulty = {
      [method]: function faultyMethod() {
        return BigInt(null as never)
      },
    }
    const error = await run(['start', 'claims'].includes(method) ? faulty : withNode(faulty)).catch(
      (caught) => caught,
    )
    expect(error.message).toMatch(
      /: Uncaught exception in node \d .*: TypeError: .*\n(.*\n)? +at .*faultyMethod/,
    )
    expect(error.message).not.toContain('violated')
    expect(error.cause).toBeInstanceOf(TypeError)
  },
)

test('nodes may store equal entries as different bytes', async () => {
  let writes = 0
  const encode = (data: Uint8Array | string) => Buffer.concat([Buffer.of(writes++), Buffer.from(data)])
  await run({ codec: { name: 'numbered', encode, decode: (bytes) => bytes.subarray(1) } })
  const entryCodec = {
    name: 'numbered',
    encode,
    decode: (bytes: Uint8Array) => `${Buffer.from(bytes.subarray(1))}`,
  }
  await simulateEngine({ ...smallPaxos(), ...quick, entryCodec })
})

test('a command that has been applied may be in the log a second time', async () => {
  const retry = `await committed
    await new Promise((resolve) => setTimeout(resolve, 100))
    const entry = { index: log.lastIndex + 1, term, kind: 'command', data: Buffer.from(command) }
    if (progress) await storage.save({ entries: [entry] })`
  const engine = editEngine(
    'Raft',
    ['await committed', retry],
    ['return applied', 'return [...new Set(applied)]'],
    ['term, applied }', 'term, applied: [...new Set(applied)] }'],
  )
  await simulateEngine({ ...engine, ...quick, faults: [] })
})

test('one node may hide the text of its entries', async () => {
  const engine = editEngine(
    'Raft',
    ['Buffer.from(command)', 'Buffer.from(command, id === 1 ? "utf16le" : "utf8")'],
    ['?? []).toString()', '?? []).toString().replaceAll("\\0", "")'],
    [
      'const replied',
      `for (const entry of entries)
       entry.data = Buffer.from(Buffer.from(entry.data).toString().replaceAll("\\0", ""), id === 1 ? "utf16le" : "utf8")
     const replied`,
    ],
  )
  await simulateEngine({ ...engine, ...quick })
})

test.for([
  ['Raft', smallRaft],
  ['Paxos', smallPaxos],
] as const)(
  'a %s node that lags may leave a deferred write to the close of its store',
  async ([, create]) => {
    const engine = create() as Options
    let closes = 0
    await run({
      ...engine,
      faults: ['restart'],
      async start(context) {
        const node = await engine.start(context)
        async function close(): Promise<void> {
          await node.close?.()
          await sleep(1000)
          context.storage.logStore.defer([{ kind: 'setMeta', key: 'note', value: Buffer.from('closing') }])
          closes += 1
        }
        return { ...node, close }
      },
    })
    expect(closes).toBeGreaterThan(0)
  },
)

test('a handled disk error does not excuse a later crash', async () => {
  const engine = editEngine('Raft', [
    '=== false) return',
    '=== false) return void clock.setTimer(5000, () => { throw new Error("boom") })',
  ])
  await expect(simulateEngine({ ...engine, ...quick, faults: ['full disk'], seeds: 10 })).rejects.toThrow(
    'on a healthy disk: Error: boom',
  )
})

test('the probes do not cure a follower that waits for more entries', async () => {
  const engine = editEngine('Raft', [
    'applyThrough(Math.min(',
    'if (commit > applied.length + 20) applyThrough(Math.min(',
  ])
  await expect(simulateEngine({ ...engine, ...quick })).rejects.toThrow(
    /Liveness violated.*receives .*'append'.*\[after \d+ of this kind\]/s,
  )
})

test('a stall names the node that is cut off', async () => {
  const engine = editEngine('Raft', ['Math.floor(ids.length / 2) + 1', 'ids.length'])
  const error = await simulateEngine({ ...engine, ...quick, faults: ['partition'] }).catch((caught) => caught)
  expect(error.message).toContain('Liveness violated: a healthy quorum')
  expect(error.message.match(/It is cut off/g)).toHaveLength(1)
})

test('a full disk rejects appends, and leaves the store usable', async () => {
  const outcomes = new Set<string>()
  await run({
    faults: ['full disk'],
    seeds: 2,
    start(context) {
      const save = context.storage.save.bind(context.storage)
      let failure = 'nothing'
      context.storage.save = async (changes) => {
        await save(changes).catch((error) => {
          failure = `${error.reason}, in doubt: ${error.inDoubt}`
          throw error
        })
        outcomes.add(`saved after ${failure}`)
      }
      return correct.start(context)
    },
  })
  expect(outcomes).toContain('saved after no_space, in doubt: false')
})

test.for([
  [['churn', 'crash', 'slow disk', 'partition'], []],
  [
    ['churn', 'old messages'],
    ['append', 'appended', 'confirm', 'confirmed', 'rejected', 'request vote', 'vote'],
  ],
] as const)('with %j, these messages arrive out of order: %j', async ([faults, kinds]) => {
  const [reordered, latest] = [new Set<string>(), new Map<string, number>()]
  let sent = 0
  await run({
    faults,
    async start(context) {
      const send = (to: number, message: RaftMessage) =>
        context.send(to, Object.assign({ number: ++sent }, message))
      const node = await correct.start({ ...context, send })
      const receive: typeof node.receive = (message, from, reply) => {
        const [link, number] = [`${from} ${context.id}`, Reflect.get(message, 'number')]
        if (number <= (latest.get(link) ?? 0)) reordered.add(message.kind)
        else latest.set(link, number)
        return node.receive(message, from, reply)
      }
      return { ...node, receive }
    },
  })
  expect([...reordered].sort()).toEqual(kinds)
})

test('a run without claims fails with advice', async () => {
  await expect(run({ claims: () => undefined })).rejects.toThrow(/no message claimed anything.*Make `claims`/)
})

test('a run without a leader fails with advice', async () => {
  const start: Options['start'] = (context) => correct.start({ ...context, send: () => undefined })
  await expect(run({ start })).rejects.toThrow(/no node became the leader.*`receive` and `send`/)
})

test('a run that is not deterministic fails with advice', async () => {
  const start: Options['start'] = (context) =>
    correct.start({ ...context, random: () => randomInt(1000) / 1000 })
  await expect(run({ start })).rejects.toThrow(/not deterministic.*\n.*node \d.*\n.*\n.*`node:crypto`/)
})

test('runs that differ only in a term are not deterministic', async () => {
  let runs = 0
  const start: Options['start'] = (context) => {
    if (context.id === 1) runs++
    context.storage.saveSync({ hardState: { currentTerm: 10 * runs, votedFor: undefined } })
    return correct.start(context)
  }
  await expect(run({ start })).rejects.toThrow(/not deterministic.*\n.*in term 1\d\n.*in term 2\d\n/)
})

test('runs that differ only in a command are not deterministic', async () => {
  let runs = 0
  const { start = correct.start } = withApplied((list) => list.map(() => `run ${runs}`))
  const counting: Options['start'] = (context) => {
    if (context.id === 1) runs++
    return start(context)
  }
  await expect(run({ start: counting })).rejects.toThrow(/not deterministic.*\n.*run 1.*\n.*run 2/)
})

test('a node that ignores a failed write for good is told what to do', async () => {
  const start: Options['start'] = async (context) => {
    let hasFailed = false
    const guard = async (work: () => unknown) => {
      try {
        if (!hasFailed) await work()
      } catch {
        hasFailed = true
      }
    }
    const { now, setTimer } = context.clock
    const clock = { now, setTimer: (ms: number, callback: () => void) => setTimer(ms, () => guard(callback)) }
    const node = await correct.start({ ...context, clock })
    return { ...node, receive: (...message) => guard(() => node.receive(...message)) }
  }
  await expect(run({ start, faults: ['churn', 'failing disk'], seeds: 10 })).rejects.toThrow(
    /did not apply.*Let that error escape/s,
  )
})

test('a reply reaches the handler of its request at most once, or `receive` if there is none', async () => {
  const [ping, pong] = [-1, -2]
  const replies: { request: number; reply: RaftMessage }[] = []
  const received: number[] = []
  let requests = 0
  await run({
    faults: ['crash', 'old messages'],
    async start(context) {
      const node = await correct.start(context)
      setInterval(() => {
        const request = 2 * ++requests + Math.round(Math.random())
        const onReply = request % 2 ? (reply: RaftMessage) => replies.push({ request, reply }) : undefined
        context.send(1, { kind: 'confirm', term: ping, read: request }, onReply)
      }, 200)
      const receive: typeof node.receive = (message, from, reply) => {
        if (message.kind !== 'confirm' || message.term >= 0) return node.receive(message, from, reply)
        if (message.term === pong) return received.push(message.read)
        message.term = pong
        reply(message)
        return reply(message)
      }
      return { ...node, receive }
    },
    claims(message, route) {
      expect(route.request).toEqual(message.term === pong ? { ...message, term: ping } : undefined)
      return correct.claims(message, route)
    },
  })
  expect(replies.length).toBeGreaterThan(0)
  for (const { request, reply } of replies) expect(reply).toMatchObject({ term: pong, read: request })
  expect(new Set(replies.map(({ request }) => request)).size).toBe(replies.length)
  expect(new Set(received.map((request) => request % 2))).toEqual(new Set([0]))
})

test('a node can send as soon as it is told that a link is up', async () => {
  const greetings = new Set<string>()
  await run({
    async start(context) {
      const node = await correct.start(context)
      return {
        ...node,
        connected: (peer) => context.send(peer, { kind: 'rejected', term: -1, index: 0 }),
        receive: (message, from, reply) =>
          message.term < 0 ? greetings.add(`${from}${context.id}`) : node.receive(message, from, reply),
      }
    },
  })
  expect([...greetings].sort()).toEqual(['12', '13', '21', '23', '31', '32'])
})

const withNode = (changes: object): Partial<Options> => ({
  start: async (context) => ({ ...(await correct.start(context)), ...changes }),
})

const withApplied = (change: (applied: readonly string[]) => string[]): Partial<Options> => ({
  async start(context) {
    const node = await correct.start(context)
    return { ...node, status: () => ({ ...node.status(), applied: change(node.status().applied) }) }
  },
})

test.for<[string, Partial<Options>, RegExp]>([
  ['a malformed claim', { claims: () => ({ index: 1 }) as never }, /Unknown field "index" in claim/],
  ['a node without status', withNode({ status: undefined }), /Invalid node.status: expected a function/],
  [
    'a malformed status',
    withNode({ status: () => ({ isLeader: false }) }),
    /Node Interface violated.*Invalid status.applied/,
  ],
  [
    'a no-op among the commands',
    withNode({ status: () => ({ isLeader: false, applied: [null] }) }),
    /applied null, which was never proposed/,
  ],
  ['a read that is no function', withNode({ read: [] }), /Invalid node.read: expected a function/],
  ['a read without a result', withNode({ read: () => undefined }), /answered a read with undefined/],
  ['a RangeError in read', withNode({ read: () => new Array(-1) }), /Uncaught exception.*RangeError/],
  [
    'constant refusals',
    withNode({ propose: () => assert.fail('boom') }),
    /It refused its last proposal: boom/,
  ],
  ['a start that waits', { start: () => new Promise(() => undefined) }, /waiting for `start`/],
  ['a command that is applied twice', withApplied((list) => list.flatMap((one) => [one, one])), /\d twice/],
  ['a state that shrinks', withApplied((list) => list.slice(0, list.length % 5)), /went back from \d to/],
  [
    'a message storm',
    {
      claims: () => undefined,
      start: async (context) => ({
        ...(await correct.start(context)),
        receive: (message) => context.ids.map((id) => context.send(id, message)),
      }),
    },
    /message storm/,
  ],
  [
    'a reply handler that is no function',
    { start: (context) => correct.start({ ...context, send: (to, m) => context.send(to, m, 1 as never) }) },
    /Invalid onReply: expected a function/,
  ],
  [
    'a recipient that is a string',
    { start: (context) => correct.start({ ...context, send: (to, m) => context.send(`${to}` as never, m) }) },
    /Invalid to: expected a number from 1 to 3, got "\d"/,
  ],
])('explains %s', async ([, options, advice]) => {
  await expect(run(options)).rejects.toThrow(advice)
})
