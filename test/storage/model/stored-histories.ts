/**
 * Histories that have found a bug, real or planted. They are stored as events, because a seed means nothing once its
 * generator changes. A value such as `v2.0:5000` has 5,000 bytes.
 */
import type { Action } from '../../../conformance/src/core/oracle.ts'
import { choiceForFault } from '../../../conformance/src/core/run.ts'
import type { Step, StoredHistory } from '../../../conformance/src/holdfast/simulated/simulated-run.ts'

type Histories = Readonly<Record<string, StoredHistory>>

const call = (kind: string, fields: object = {}): Step => ({ kind: 'call', call: { kind, ...fields } })
const fails = (on: RegExp, code = 'EIO'): Step => ({ kind: 'fault', on, fault: { kind: 'error', code } })
const isShort = (on: RegExp): Step => ({ kind: 'fault', on, fault: { kind: 'short' } })
const diskFills: Step = { kind: 'capacity', bytes: 0 }
const tick: Step = { kind: 'tick' }
const wait: Step = { kind: 'wait' }
const idle: Step = { kind: 'idle' }
const reopen: Step = { kind: 'reopen' }

/** For a bug that needs a certain order of concurrent calls, or of what a power failure keeps. */
const repeat = (count: number, round: (at: number) => Step[]): Step[] =>
  Array.from({ length: count }, (_, at) => round(at + 1)).flat()

const writeSync = (...ops: object[]) => call('commit', { ops })
const write = (...ops: object[]) => call('write', { ops })
const defer = (...ops: object[]) => call('defer', { ops })
const append = (...entries: string[]) => ({ kind: 'append', entries })
const set = (key: string, value: string) => ({ kind: 'setMeta', key, value })

export const logHistories: Histories = {
  'the flush of a close fails': {
    steps: [defer(set('b', 'v1.0:16')), fails(/fsync .*segment/), reopen],
  },
  'a flush fails while it replaces a large value': {
    steps: repeat(4, (at) => [
      writeSync(set('b', `v${at}.0:${5000 + at}`)),
      fails(/fsync .*segment/),
      writeSync(set('b', `v${at}.1:16`)),
    ]),
  },
  'it is killed before a flush, and the power fails later': {
    steps: [writeSync(append('v1.0:16')), { kind: 'kill', before: /fsync .*segment/ }, call('stats')],
  },
  'a flush fails while a blocking write overlaps an asynchronous one': {
    delayTicks: 1,
    steps: repeat(8, (at) => [
      write(append(`v${at}.0:16`)),
      tick,
      fails(/fsync .*segment/),
      writeSync(append(`v${at}.1:16`)),
      wait,
      reopen,
    ]),
  },
  'large values are flushed in the background, or taken over': {
    steps: [write(set('a', 'v1.0:5000')), wait, write(set('b', 'v3.0:5000')), writeSync(append('v4.0:16'))],
  },
  'it reopens with a commit that only the page cache has': {
    steps: [fails(/fsync .*segment/), writeSync(append('v2.0:16')), writeSync(set('a', 'v3.0:16'))],
  },
  'a deferred compaction moves its end': {
    steps: [writeSync(append('v1.0:16')), defer({ kind: 'setCompactedIndex', index: 3 }), call('stats')],
  },
  'its writes are short': {
    steps: [
      isShort(/write .*segment/),
      writeSync(append('v2.0:1000')),
      isShort(/write .*segment/),
      write(append('v4.0:1000')),
      wait,
    ],
  },
  'blocking writes fill segments and trim them': {
    steps: [
      writeSync(append('v1.0:5000', 'v1.1:5000', 'v1.2:16')),
      writeSync(append('v2.0:5000'), { kind: 'trim', upTo: 3 }),
      writeSync({ kind: 'trim', upTo: 4 }),
    ],
  },
  'asynchronous writes fill segments': {
    steps: [
      write(append('v1.0:3000')),
      wait,
      idle,
      write(append('v4.0:3000')),
      wait,
      write(append('v6.0:5000')),
      wait,
    ],
  },
  'a write arrives during a flush': {
    steps: [write(append('v1.0:16')), tick, write(append('v3.0:16')), wait],
  },
  'the write of a commit with several records is short': {
    segmentBytes: 262_144,
    steps: repeat(3, (at) => [
      isShort(/write .*segment/),
      writeSync(append(`v${at}.0:20000`, `v${at}.1:20000`, `v${at}.2:20000`)),
    ]),
  },
  'entries are replaced': {
    steps: [
      writeSync(append('v1.0:16', 'v1.1:16')),
      writeSync({ kind: 'replaceSuffix', from: 1, entries: [] }),
      writeSync(append('v3.0:16')),
      reopen,
    ],
  },
  'a bit flips in its last commit': {
    steps: [writeSync(append('v1.0:1000')), idle, writeSync(append('v3.0:1000')), idle, idle],
  },
  'its directory has the files of others': {
    steps: [
      { kind: 'strayFile', name: 'new-notes' },
      { kind: 'strayFile', name: 'value-0000000001.bak' },
      { kind: 'strayFile', name: 'segment-00000000009' },
      reopen,
    ],
  },
}

export const sharedLogHistories: Histories = {
  'it is poisoned while it waits for a descriptor': {
    segmentBytes: 16_384,
    steps: [
      defer(set('b', 'v1.0:5000')),
      fails(/open .*value/, 'EMFILE'),
      tick,
      fails(/write .*segment/),
      writeSync(append('v5.0:16')),
    ],
  },
}

export const raftHistories: Histories = {
  'a caller changes the conflict that it was told': {
    steps: [
      call('save', { state: { currentTerm: 2 }, entries: [{ index: 1, term: 1, value: 'v1.0:16' }] }),
      call('match', { at: { index: 1, term: 2 } }),
      call('term', { index: 1 }),
    ],
  },
  'an append repeats the entry of its snapshot': {
    steps: [
      call('save', { state: { currentTerm: 2 }, entries: [] }),
      call('installSnapshot', { at: { index: 5, term: 2 } }),
      call('append', { entries: [{ index: 5, term: 2, value: '' }] }),
    ],
  },
}

const promise = { kind: 'setPromise', ballot: { configId: 1, n: 1, priority: 0, pid: 1 } }
const stopsign = { nextConfig: { configurationId: 2, nodes: [1, 2] } }
const install = (index: number, snapshot: string) =>
  call('writeAtomically', {
    ops: [
      { kind: 'setSnapshot', snapshot },
      { kind: 'setCompactedIdx', index },
      { kind: 'trim', upTo: index },
    ],
  })

const atomically = (...ops: object[]) => call('writeAtomically', { ops })
const onPrefix = (from: number, ...entries: string[]) => ({ kind: 'appendOnPrefix', from, entries })
const decide = (index: number) => ({ kind: 'setDecidedIdx', index })
/** Accepts two entries in round 1, and then promises round 2. */
const outbid = [
  atomically(promise, { ...promise, kind: 'setAcceptedRound' }, onPrefix(0, 'v1.0:16', 'v1.1:16')),
  call('setPromise', { ballot: { ...promise.ballot, n: 2 } }),
]

export const paxosHistories: Histories = {
  'a full disk rejects the middle of a batch': {
    steps: [
      install(5, 'v1.0:16'),
      diskFills,
      call('batch', {
        ops: [{ kind: 'setCompactedIdx', index: 5 }, { kind: 'setSnapshot', snapshot: 'v3.0:5000' }, promise],
      }),
    ],
  },
  'a full disk rejects the end of a batch': {
    steps: [diskFills, call('batch', { ops: [promise, { kind: 'appendEntry', entry: 'v2.0:200000' }] })],
  },
  'an atomic write is invalid in two ways': {
    steps: [
      call('appendEntries', { entries: ['v1.0:16'] }),
      call('writeAtomically', {
        ops: [
          { kind: 'appendOnPrefix', from: 3, entries: ['v2.0:16'] },
          { kind: 'setDecidedIdx', index: 1 },
          { kind: 'appendOnPrefix', from: 0, entries: [] },
        ],
      }),
    ],
  },
  'entries follow a decided stop sign': {
    steps: [
      call('setStopsign', { stopsign }),
      install(5, 'v2.0:16'),
      call('writeAtomically', { ops: [{ kind: 'setDecidedIdx', index: 6 }] }),
      call('appendEntries', { entries: ['v4.0:16'] }),
    ],
  },
  'an older snapshot arrives': { steps: [install(5, 'v1.0:16'), call('setCompactedIdx', { index: 4 })] },
  'it accepts a round below its promise': {
    steps: [
      call('setPromise', { ballot: { ...promise.ballot, n: 2 } }),
      call('setAcceptedRound', { ballot: promise.ballot }),
    ],
  },
  "it reads an undecided entry below a leader's snapshot": {
    steps: [
      call('appendEntries', { entries: ['v1.0:16'] }),
      atomically({ kind: 'setSnapshot', snapshot: 'v2.0:16' }, { kind: 'setCompactedIdx', index: 1 }),
      call('getEntries', { from: 0, to: 1 }),
    ],
  },
  'an empty synchronization follows a stop sign': {
    steps: [call('setStopsign', { stopsign }), atomically(onPrefix(1))],
  },
  'decided entries arrive after a higher promise': {
    steps: [...outbid, atomically(onPrefix(2, 'v3.0:16'), decide(3))],
  },
  'a decided piece repeats the start of the log': {
    steps: [...outbid, atomically(onPrefix(0, 'v1.0:16'), decide(1))],
  },
}

export const snapshotHistories: Histories = {
  'retain cannot read a snapshot': {
    steps: [
      ...[1, 2, 3].map((index) => call('create', { index, value: `v${index}.0:16` })),
      fails(/metadata$/),
      call('retain', { count: 2 }),
    ],
  },
  'the directory of a snapshot that was being read remains on Windows': {
    rules: 'windows',
    steps: [
      call('create', { index: 1, value: 'v1.0:16' }),
      call('create', { index: 2, value: 'v2.0:5000' }),
      call('readWhileRemoving', { index: 1, value: 'v1.0:16' }),
      call('create', { index: 4, value: 'v4.0:16' }),
      call('retain', { count: 2 }),
    ],
  },
}

const put = {
  entries: [{ index: 1, term: 1, command: { kind: 'put', key: 'a', value: 'v1.0:16' } }],
  report: true,
}

export const fileStateHistories: Histories = {
  'the flush of a close fails': { steps: [call('apply', put), fails(/fsync .*segment/), reopen] },
}

export const lmdbPaxosHistories: Readonly<Record<string, readonly Action[]>> = {
  'a failpoint throws in the middle of a batch': [
    { kind: 'call', call: { kind: 'appendEntries', entries: ['v1.0:5000', 'v1.1:16'] }, choices: [] },
    {
      kind: 'call',
      call: {
        kind: 'batch',
        ops: [
          { kind: 'appendEntries', entries: ['v2.0:5000'] },
          { kind: 'setStopsign', stopsign },
        ],
      },
      choices: [choiceForFault(1, 'crashes')],
    },
    { kind: 'reopen', call: undefined, choices: [choiceForFault(1, 'crashes')] },
  ],
}

export const lmdbStateHistories: Readonly<Record<string, readonly Action[]>> = {
  'the flush of a close fails': [
    { kind: 'call', call: { kind: 'apply', ...put }, choices: [] },
    { kind: 'reopen', call: undefined, choices: [choiceForFault(1, 'fails')] },
  ],
}

const applyPut = (index: number, value: string, ...choices: number[]): Action => ({
  kind: 'call',
  call: {
    kind: 'apply',
    entries: [{ index, term: 1, command: { kind: 'put', key: 'a', value } }],
    report: true,
  },
  choices,
})

export const fileStateFailpointHistories: Readonly<Record<string, readonly Action[]>> = {
  'a batch is refused between a failed background flush and the close': [
    applyPut(1, 'v1.0:150000'),
    applyPut(2, 'v2.0:16', choiceForFault(3, 'fails')),
    applyPut(2, 'v3.0:16'),
    { kind: 'reopen', call: undefined, choices: [] },
  ],
}
