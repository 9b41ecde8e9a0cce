/**
 * A bug for each step of the accept rule, and for each trap around it. The scenarios or the histories must
 * find it.
 */
import type { SourceEdit } from '../../support/mutation.ts'

const acceptor = 'src/storage/paxos/acceptor.ts'
const incoming = 'src/storage/paxos/incoming-round.ts'
const messages = 'src/storage/paxos/messages.ts'
const snapshotCalls = 'src/storage/paxos/snapshot-calls.ts'

export const acceptorBugs: Readonly<Record<string, SourceEdit>> = {
  // Refusals
  'a prepare below the promise is answered': [
    acceptor,
    'if (!this.#listensTo(ballot)) return await this.#reply(this.#refusal(ballot))',
    '',
  ],
  'entries below the promise are accepted': [
    acceptor,
    'if (!this.#listensTo(ballot) || (isOffer',
    'if ((isOffer',
  ],
  'any offer is taken': [acceptor, 'isOffer && !this.#isAdopted(message)', 'false'],
  'an offer of another round is taken': [acceptor, 'isSameBallot(round, adopted.round) && ', ''],
  'a shorter offer is taken': [acceptor, ' && end >= adopted.length', ''],
  'the offers of two logs add up': [
    acceptor,
    '!isSameBallot(round, campaign.adopted?.round) || length !== campaign.adopted?.length',
    'false',
  ],
  'a node reads for a ballot that it has not promised': [
    acceptor,
    'if (!isSameBallot(ballot, this.promise)) return this.#refusal(ballot)',
    '',
  ],

  // The accepted round
  'a repeated entry is appended again': [acceptor, 'entries.slice(length - from)', 'entries'],
  'entries after a gap are appended': [acceptor, 'from > length ? [] :', 'from > length ? entries :'],
  'a gap is not reported': [acceptor, 'from > length ? behind(ballot, length) : ', ''],
  'a follower decides beyond its log': [acceptor, 'Math.min(decided, length + missing.length)', 'decided'],
  'a follower decides its whole log': [acceptor, 'Math.min(decided, length + missing.length)', 'length'],
  'a late offer adds entries': [acceptor, 'if (isOffer) return', 'if (false) return'],

  // A new round
  'a new round does not raise the promise': [
    acceptor,
    'const ops = this.#promiseOps(ballot)',
    'const ops: Op[] = incoming.isComplete ? this.#promiseOps(ballot) : []',
  ],
  'the buffer has a gap': [incoming, 'if (from <= this.next)', ''],
  'the buffer stays at an old decided index': [incoming, 'this.#entries.splice(0, from - this.#from)', ''],
  'the buffer serves another ballot': [
    acceptor,
    'this.#incoming && isSameBallot(ballot, this.#incoming.ballot)',
    'this.#incoming',
  ],
  'the buffer keeps the highest end': [
    incoming,
    'Math.min(this.#end, end)',
    'Number.isFinite(this.#end) ? Math.max(this.#end, end) : end',
  ],
  'the buffer keeps the last decided index': [incoming, 'Math.max(this.#decided, decided)', 'decided'],
  'the buffer decides beyond its end': [incoming, 'Math.min(this.#decided, this.next)', 'this.#decided'],
  'a round is stored with its first message': [
    incoming,
    'this.next >= this.#end',
    'this.#entries.length > 0 || this.next >= this.#end',
  ],
  'a round is stored before its entries': [
    acceptor,
    'if (incoming.isComplete) {',
    `if (incoming.isComplete) {
      const round = [...ops, { kind: 'setAcceptedRound', ballot }]
      this.#core.write(paxosAtomicWriteName, round, { commit: 'blocking' })`,
  ],
  'a part of a new round replaces a longer log': [
    incoming,
    'decided >= log.nextIndex || this.#contradicts(log)',
    'true',
  ],
  'undecided entries are stored under the old round': [
    incoming,
    'this.#entries.slice(0, decided - this.#from)',
    'this.#entries.slice()',
  ],
  'decided entries bring the new round': [
    acceptor,
    "ops.push({ kind: 'appendOnPrefix', from, entries }, ",
    "ops.push({ kind: 'setAcceptedRound', ballot }, { kind: 'appendOnPrefix', from, entries }, ",
  ],
  'a buffered round decides the stored entries': [
    acceptor,
    'const reply = this.#reply(behind(ballot, incoming.next), ops)',
    `if (entries.length === 0) ops.push(...this.#decideOps(Math.min(this.length, message.decided)))
    const reply = this.#reply(behind(ballot, incoming.next), ops)`,
  ],
  'a new round skips equal entries': [
    acceptor,
    "{ kind: 'appendOnPrefix', from, entries: incoming.entries },",
    `((same) => ({ kind: 'appendOnPrefix', from: from + same, entries: incoming.entries.slice(same) }))(
      [...incoming.entries, undefined].findIndex((entry, at) =>
        !entry || from + at >= this.length || Buffer.compare(entry, this.#core.log.get(from + at)) !== 0)),`,
  ],

  // Memory
  'decided entries stay in the buffer': [
    incoming,
    'decided >= log.nextIndex || ',
    'decided < log.nextIndex && ',
  ],
  'decided entries wait behind stale ones': [incoming, ' || this.#contradicts(log)', ''],
  'a failed write keeps the buffer': [
    acceptor,
    'this.#incoming = undefined\n    incoming.startAt(from)',
    'this.#incoming = incoming\n    incoming.startAt(from)',
  ],
  'append has no limit': [acceptor, 'campaign.undecided.from(decided) + bytes >', '0 >'],
  'the adopted entries do not count': [
    acceptor,
    'new UndecidedSize(this.#core.log, decided)',
    'new UndecidedSize(this.#core.log, length)',
  ],
  'decided entries count as undecided': [
    'src/storage/paxos/undecided-size.ts',
    'return this.#total - start',
    'return this.#total',
  ],

  // Replies and durability
  'a reply does not wait': [acceptor, 'this.#whenDurable().then(() => reply)', 'Promise.resolve(reply)'],
  'a reply without a write does not wait': [
    acceptor,
    'this.#whenDurable().then(() => reply)',
    '(ops.length > 0 ? this.#whenDurable() : Promise.resolve()).then(() => reply)',
  ],
  'a reply is computed when it is released': [
    acceptor,
    'this.#whenDurable().then(() => reply)',
    `this.#whenDurable().then(() =>
      reply?.kind === 'accepted' ? { ...reply, length: this.length } : reply)`,
  ],
  'a reply flushes the decided index': [acceptor, 'this.#lastWrite ?? log.flush()', 'log.flush()'],
  'an installation does not block': [
    snapshotCalls,
    "core.isStrict ? 'blocking' : 'background'",
    "'background'",
  ],
  'an installation keeps a lower promise': [
    snapshotCalls,
    'promised !== undefined && compareBallots(promised, ballot) > 0 ? promised : ballot',
    'promised ?? ballot',
  ],
  'a machine does not wait for the log': [acceptor, 'upTo > core.log.durableIndex ?', 'false ?'],
  'a machine waits for one entry too few': [
    acceptor,
    'upTo > core.log.durableIndex ?',
    'upTo - 1 > core.log.durableIndex ?',
  ],
  'a recovery leaves the decided index behind the machine': [acceptor, 'raiseDecidedIdx(core, applied)', ''],

  // Candidates and leaders
  'two nodes with one ID make one ballot': [acceptor, 'Math.floor(Math.random() * 2 ** 53)', '0'],
  'a ballot is led before it is durable': [
    acceptor,
    "await this.#reply(undefined, [{ kind: 'setPromise', ballot }])",
    `const written = this.#reply(undefined, [{ kind: 'setPromise', ballot }])
    this.#campaign = { ballot }
    await written`,
  ],
  'a follower appends': [
    acceptor,
    'const campaign = this.#leading(ballot)',
    `const follows = isSameBallot(ballot, this.#round) && isSameBallot(ballot, this.promise)
    const campaign = this.#leading(ballot) ?? (follows ? { ballot } : undefined)`,
  ],
  'a candidate appends': [
    acceptor,
    'const campaign = this.#leading(ballot)',
    'const campaign = this.#campaigning(ballot)',
  ],
  'a deposed leader goes on': [
    acceptor,
    'this.#campaign?.ballot) && isSameBallot(ballot, this.promise)',
    'this.#campaign?.ballot)',
  ],
  'adopt needs no quorum': [
    acceptor,
    'promises.length < quorum',
    'promises.length < Math.max(1, quorum - 1)',
  ],
  'adopt prefers the longest log': [acceptor, 'compareBallots(other[1].round, best[1].round) || ', ''],
  'adopt ignores the length': [acceptor, ' || other[1].length - best[1].length', ''],
  'decide needs no quorum': [acceptor, '[quorum - 1] ?? 0', '[Math.max(0, quorum - 2)] ?? 0'],
  'any node decides': [acceptor, 'if (this.#leading(ballot) !== undefined) this.#write', 'this.#write'],
  'old promises count': [
    messages,
    'compareBallots(message.ballot, ballot) === 0',
    "kind === 'promised' || compareBallots(message.ballot, ballot) === 0",
  ],
  'old acknowledgements count': [
    messages,
    'compareBallots(message.ballot, ballot) === 0',
    "kind === 'accepted' || compareBallots(message.ballot, ballot) === 0",
  ],
}
