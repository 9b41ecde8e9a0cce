/** Bugs to plant in the small engines, and how `simulateEngine` must report them. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { posix } from 'node:path'
import * as consumers from 'node:stream/consumers'
import typescript from 'typescript'
import * as paxosApi from '../../src/api/paxos.ts'
import * as stateMachineApi from '../../src/api/state-machine.ts'
import {
  type EngineFault,
  type EngineReport,
  type SeedOptions,
  simulateEngine,
} from '../../src/simulation/index.ts'
import { smallNode } from './small-node.ts'
import { smallPaxos } from './small-paxos.ts'

type Edit = readonly [find: string, replace: string]

interface EngineBug {
  readonly name: string
  readonly violation: RegExp
  simulate(options: SeedOptions<EngineFault>): Promise<EngineReport>
}

/** Each engine's files, with the importing ones last, and an expression that turns their exports into options. */
const engines = {
  Raft: [['test/simulation/small-raft.ts'], 'smallRaft()'],
  Paxos: [['test/simulation/paxos-engine.ts'], 'smallPaxos(startEngine)'],
  Acceptor: [['examples/multi-paxos/engine.ts', 'examples/multi-paxos/node.ts'], 'smallNode(3, startNode)'],
  'Raft with leases': [['test/simulation/lease-raft.ts'], 'leaseRaft()'],
} as const

const importedModules = {
  'node:stream/consumers': consumers,
  '../../src/api/paxos.ts': paxosApi,
  'holdfast/paxos': paxosApi,
  'holdfast/state-machine': stateMachineApi,
}

/** Returns the options of a small engine whose source has been edited. */
export function editEngine(
  engine: keyof typeof engines,
  ...edits: readonly Edit[]
): Parameters<typeof simulateEngine>[0] {
  const [files, create] = engines[engine]
  let sources = files.map((file) => readFileSync(file, 'utf8'))
  for (const [find, replace] of edits) {
    assert.equal(sources.join().split(find).length, 2, `The engine must contain this exactly once: ${find}`)
    sources = sources.map((source) => source.replace(find, () => replace))
  }
  const modules = new Map<string, object>(Object.entries(importedModules))
  const scope = { smallPaxos, smallNode }
  for (const [at, file] of files.entries()) {
    const code = typescript.transpile(sources[at] ?? '', {
      target: typescript.ScriptTarget.ES2022,
      module: typescript.ModuleKind.CommonJS,
    })
    new Function('exports', 'require', code)(scope, (name: string) => modules.get(name))
    modules.set(`./${posix.basename(file)}`, scope)
  }
  return new Function(...Object.keys(scope), `return ${create}`)(...Object.values(scope))
}

const bugIn =
  (engine: keyof typeof engines) =>
  (name: string, violation: RegExp, ...edits: readonly Edit[]): EngineBug => ({
    name: `${engine}: ${name}`,
    violation,
    simulate: (options) => simulateEngine({ ...editEngine(engine, ...edits), ...options }),
  })
const [raft, leased] = [bugIn('Raft'), bugIn('Raft with leases')]
const [paxos, acceptor] = [bugIn('Paxos'), bugIn('Acceptor')]

const before = (find: string, code: string): Edit => [find, `${code}; ${find}`]
const staleTerm = 'message.term < term'
const staleBallot = 'compareBallots(ballot, promise()) < 0'
const comparedWithRound: Edit = [
  staleBallot,
  "compareBallots(ballot, message.kind === 'accept' ? round() : promise()) < 0",
]
const newRoundEntries = 'from, entries: suffix.entries.slice(from - suffix.from)'
const staleRead = /Linearizable Reads violated/
const unsafeCommit = /(Commit Quorum|Leader Completeness) violated/

/** Every seed finds these. */
export const blatantBugs: readonly EngineBug[] = [
  raft('forgotten vote', /Durability violated: node \d granted its vote in term \d+ before/, [
    'term, votedFor }',
    'term }',
  ]),
  raft('election without a quorum', /Election Safety violated/, before('await reply(peers', 'lead()')),
  raft(
    'commit without a quorum',
    /Commit Quorum violated/,
    before('await committed', 'if (progress) applyThrough(index)'),
  ),
  raft('early acknowledgement to the client', /Commit Quorum violated: node \d acknowledged/, [
    'await committed',
    '',
  ]),
  paxos('reply before the flush', /Durability violated: node \d promised ballot/, ['await durable', '']),
  paxos('early accept', /Durability violated: node \d (accepted round|acknowledged)/, [
    'await durable',
    "if (!messages.some(([, { kind }]) => kind === 'accepted')) await durable",
  ]),
  paxos('forgotten accepted round', /before that accepted round was durable/, [
    "{ kind: 'setAcceptedRound', ballot },",
    '',
  ]),
  acceptor('promise built from the getters', /Durability violated: node \d promised ballot/, [
    'const reply = await acceptor.prepare(ballot)',
    `const reply = { kind: 'promised', ballot, round: { configId: 0, n: 0, priority: 0, pid: 0 }, length: acceptor.length }
      void acceptor.prepare(ballot)`,
  ]),
  acceptor('early acknowledgement to the client', /(Commit Quorum|Linearizable Reads) violated/, [
    'engine.propose(data).catch(reject)',
    'engine.propose(data).then(resolve, reject)',
  ]),
]

/** These need faults, mostly several at once. */
export const subtleBugs: readonly EngineBug[] = [
  raft(
    'own last index acknowledged',
    /Durability violated: node \d removed/,
    [
      'const index = previous.index + entries.length',
      'const index = entries.length ? previous.index + entries.length : log.lastIndex',
    ],
    ['const match = Math.max(index,', 'const match = Math.max(Math.min(index, log.lastIndex),'],
  ),
  raft('longest log wins', /Leader Completeness violated: node \d became the leader/, [
    'message.last.term - log.lastLogId.term',
    '0',
  ]),
  raft(
    'truncation by a stale append',
    /Durability violated: node \d removed/,
    before('const replied', 'if (index >= applied.length && entries.length > 0) log.truncateSync(index + 1)'),
  ),
  raft(
    'truncation and append in two writes',
    /Durability violated: node \d removed/,
    before(
      'const replied',
      'if (index >= log.lastIndex && previous.index >= applied.length) log.truncateSync(previous.index + 1)',
    ),
  ),
  raft('conflict acknowledged early', /Durability violated: node \d acknowledged/, [
    "const replied = reply([from], { kind: 'appended', term, index }, entries)",
    `const isEarly = entries[0] && log.match(entries.at(-1)).kind === 'conflict' && storage.hardState.currentTerm === term
     const replied = reply([from], { kind: 'appended', term, index }, entries)
     if (isEarly) send(from, { kind: 'appended', term, index })`,
  ]),
  raft(
    'repeated append acknowledged at once',
    /Durability violated/,
    before(
      'const replied',
      "if (entries[0]?.term === term && log.match(entries.at(-1)).kind === 'same') return send(from, { kind: 'appended', term, index })",
    ),
  ),
  raft('append acknowledged on a full disk', /Durability violated/, ['=== false) return', '!== false)']),
  raft('vote from an earlier term', /Election Safety violated/, [
    staleTerm,
    `${staleTerm} && message.kind !== 'vote'`,
  ]),
  raft('repeated vote', /Election Safety violated/, ['votes?.add(from)', 'votes?.add({})']),
  raft('acknowledgement from an earlier term', unsafeCommit, [
    staleTerm,
    `${staleTerm} && (message.kind !== 'appended' || message.index > log.lastIndex)`,
  ]),
  raft('commit of an earlier term (figure 8)', /Leader Completeness violated: node \d applied/, [
    ' && log.term(committed) === term',
    '',
  ]),
  raft('leader counts itself before its flush', unsafeCommit, ['storage.durable.index', 'log.lastIndex']),
  raft('term of the previous entry ignored', /Log Matching violated/, [
    ".kind !== 'same'",
    ".kind === 'beyond'",
  ]),
  raft('index reused after a failed write of the leader', /Log Matching violated|has a different entry/, [
    "await storage.save({ entries: [{ index, term, kind: 'command', data: Buffer.from(command) }] })",
    `const entries = [{ index, term, kind: 'command', data: Buffer.from(command) }]
    for (const peer of peers) send(peer, { kind: 'append', term, previous: log.lastLogId, entries, commit: 0 })
    await storage.save({ entries }).catch((error) => Promise.reject(error.inDoubt ? error : new Error('No space')))`,
  ]),
  raft('read without a quorum', staleRead, ['await confirmLeadership()', '']),
  raft('read before a commit in the term', staleRead, ['log.term(applied.length) !== term', 'false']),
  raft(
    'reused read context',
    staleRead,
    ['read: reads.length', 'read: 0'],
    ['reads[message.read]', 'reads.at(-1)'],
  ),
  paxos('swallowed error', /Durability violated/, ['await durable', 'await durable.catch(() => {})']),
  paxos(
    'accept compared with the accepted round',
    /Valid Writes violated: .* refused: Cannot promise round .* was promised/,
    comparedWithRound,
    [
      'await durable',
      "try { await durable } catch (error) { if (error.reason === 'invalid') return; throw error }",
    ],
  ),
  paxos(
    'entries of an old round after a higher promise',
    /Valid Writes violated: .* refused: Cannot accept entries in round .* was promised/,
    comparedWithRound,
    ['if (!isCurrent(ballot))', 'if (compareBallots(ballot, promise()) > 0)'],
  ),
  paxos(
    'accepted round not loaded',
    /although it had accepted a later one/,
    before('let campaign', 'let cachedRound = zeroBallot'),
    before('storage.writeAtomically(ops)', 'cachedRound = ballot'),
    ['round: round()', 'round: cachedRound'],
  ),
  paxos('round and log in two writes', /Leader Completeness violated: node \d made a write/, [
    'storage.writeAtomically(ops)',
    'for (const op of ops) storage.writeAtomically([op])',
  ]),
  paxos('stale entries kept in a new round', /Log Matching violated/, [
    newRoundEntries,
    'from: storage.nextIndex, entries: suffix.entries.slice(storage.nextIndex - suffix.from)',
  ]),
  paxos(
    'truncation by a stale accept',
    /Valid Writes violated: .* refused: Cannot shorten log/,
    before(
      'decide(Math.min(',
      'if (endOf(message) >= storage.getDecidedIdx() && leader !== id) storage.appendOnPrefix(endOf(message), [])',
    ),
  ),
  paxos(
    'longer stale tail kept in a new round',
    /Leader Completeness violated: node \d (acknowledged|applied)/,
    [
      newRoundEntries,
      'from, entries: [...suffix.entries, ...storage.getSuffix(endOf(suffix))].slice(from - suffix.from)',
    ],
  ),
  paxos('repeated accept appended again', /applied \S+ twice/, [
    'if (endOf(message) > agreed) storage.appendEntries(entries.slice(agreed - from))',
    'if (leader !== id) storage.appendEntries(entries)',
  ]),
  paxos('longest log wins', unsafeCommit, ['compareBallots(b.round, a.round)', '0']),
  paxos(
    'promise for an earlier ballot',
    /Election Safety violated/,
    before(`if (${staleBallot})`, "if (message.kind === 'promise') return onPromise(message, sender)"),
  ),
  paxos('repeated promise', /Election Safety violated/, ['promises.set(sender,', 'promises.set({},']),
  paxos(
    'acknowledgement from an earlier round',
    unsafeCommit,
    before(
      `if (${staleBallot})`,
      "if (message.kind === 'accepted' && leading()) return onAccepted(reign.peers.get(sender), Math.min(message.length, storage.nextIndex))",
    ),
  ),
  acceptor('election without a quorum', /Election Safety violated/, ['promises, quorum)', 'promises, 1)']),
  acceptor('decision without a quorum', /Commit Quorum violated/, [
    'acceptances, quorum)',
    'acceptances, 1)',
  ]),
  acceptor('repeated promise', /Election Safety violated/, [
    'promises.set(sender,',
    'promises.set(promises.has(sender) ? -sender : sender,',
  ]),
  acceptor('repeated acknowledgement', /Commit Quorum violated/, [
    'acceptances.set(sender,',
    'acceptances.set(acceptances.get(sender)?.length === message.length ? -sender : sender,',
  ]),
  acceptor('acknowledgement from an earlier round', unsafeCommit, [
    'else if (!isCurrent(ballot)) return',
    `else if (kind === 'accepted')
      onAccepted({ kind, ballot: acceptor.promise, length: Math.min(message.length, acceptor.length) }, sender)
    else if (!isCurrent(ballot)) return`,
  ]),
  acceptor(
    'leader counts itself before its flush',
    /Commit Quorum violated/,
    before(
      'acceptor.decide(',
      "acceptances.set(id, { kind: 'accepted', ballot: acceptor.promise, length: acceptor.length })",
    ),
  ),
  acceptor('acknowledgement after a swallowed error', /Durability violated/, [
    'await acceptor.accept(message)',
    `await acceptor.accept(message).catch(() => ({ kind: 'accepted', ballot, length: message.from + entries.length }))`,
  ]),
  acceptor('part of a log sent as the whole', /Leader Completeness violated/, [
    'send(to, message)',
    'send(to, { ...message, end: next.get(to), decided: Math.min(message.decided, next.get(to)) })',
  ]),
  acceptor(
    'lower `behind` ignored',
    /Liveness violated/,
    before('const nextSnapshotAt', 'const asked = new Map()'),
    [
      'else oncePerBeat(',
      'else if (message.from > (asked.get(sender) ?? -1) && asked.set(sender, message.from)) oncePerBeat(',
    ],
  ),
  acceptor('snapshot never sent', /Liveness violated/, ['await sendSnapshot(to)', '']),
  acceptor('overload taken for a failure', /Uncaught exception.*OverloadedError/, [
    " && error.reason !== 'other'",
    '',
  ]),
]

/** These depend on timing. Each is adapted from the public report that its comment names. */
export const timingBugs: readonly EngineBug[] = [
  // tikv/tikv, issue 15035
  leased('restarted follower votes during a lease', staleRead, [
    'let heardAt = clock.now()',
    'let heardAt = -Infinity',
  ]),
  // sofastack/sofa-jraft, pull request 34
  leased(
    'lease checked by a periodic timer',
    staleRead,
    ['unconfirmedMs() < leaseMs', 'passedCheck'],
    before(
      'let isWritingSnapshot',
      `let passedCheck = false
      setInterval(() => (passedCheck = role === 'leader' && unconfirmedMs() < electionMs), electionMs / 2)`,
    ),
  ),
  // hashicorp/raft, issue 108
  leased('lease counted from the arrival of the answer', staleRead, [
    'Math.max(peer.confirmedAt, answer.sentAt)',
    'clock.now()',
  ]),
  leased(
    'lease counted from the arrival, and a new leader refuses commands at first',
    staleRead,
    ['Math.max(peer.confirmedAt, answer.sentAt)', 'clock.now()'],
    before('void extendLog(', "if (applied.term !== term) throw new Error('Not ready')"),
  ),
  // etcd-io/etcd, pull request 1763
  leased(
    'snapshot discards the matching entries behind it',
    /Durability violated: node \d removed/,
    before('const sent = sendDurably(', 'if (log.lastIndex > last.index) log.truncateSync(last.index + 1)'),
  ),
  // eBay/NuRaft, pull request 407
  leased(
    'snapshot overtaken by the log while it is written',
    /State Machine Safety violated/,
    ['if (last.index > applied.index) {', 'const isAhead = last.index > applied.index; if (isAhead) {'],
    ['if (last.index <= applied.index) return', 'if (!isAhead) return'],
    ['[...received], last]', '[...received], last.index > applied.index ? last : applied]'],
  ),
  // etcd-io/etcd, issue 8243
  leased('prevote request from an earlier term dropped silently', /Liveness violated/, [
    "return kind === 'outdated' ||",
    "return kind === 'outdated' || kind === 'request prevote' ||",
  ]),
  // scylladb/scylladb, issue 10578
  leased(
    'read index taken as a commit index',
    /State Machine Safety violated/,
    before('if (read) read.index ??= index', 'applyThrough(Math.min(index, log.lastIndex))'),
  ),
  // atomix/copycat, issue 29
  leased(
    'match index kept from an earlier leadership',
    /(Commit Quorum|Liveness) violated/,
    ['{ next, match: 0,', '{ next, match: progress.get(peer)?.match ?? 0,'],
    // These two only keep a stale match from pointing outside the log.
    [
      'Math.max(peer.next, peer.match + 1)',
      'Math.min(Math.max(peer.next, peer.match + 1), log.lastIndex + 1)',
    ],
    ['index > applied.index && log.term', 'index > applied.index && index <= log.lastIndex && log.term'],
  ),
  // redpanda-data/redpanda, pull request 3003
  leased(
    'proposal judged at the change of term, before the truncation',
    /(Commit Quorum|Linearizable Reads) violated/,
    before('let isWritingSnapshot', 'const proposed = new Map()'),
    before('void extendLog(', 'proposed.set(command, { index, term })'),
    before(
      'if (asksForVote) return vote(from, message)',
      `for (const [command, entry] of proposed) {
        if (entry.term === term) continue
        if (log.match(entry).kind === 'same') proposals.get(command)?.()
        proposed.delete(command)
      }`,
    ),
  ),
]
