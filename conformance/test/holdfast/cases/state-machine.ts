/** Named cases for the key-value state machine, whose state must be a deterministic function of its log. */
import type { ObservedState } from '../../../src/core/subject.ts'
import type { MachineCall } from '../../../src/holdfast/subjects/state-machine.ts'
import {
  at,
  type CommandStep,
  cas,
  entriesFrom,
  noop,
  put,
  remove,
  touch,
} from '../../../src/holdfast/subjects/state-machine-entries.ts'
import type { ModelEntry } from '../../../src/holdfast/subjects/state-machine-model.ts'
import { defineCases, expectError, expectResult, expectState } from './case.ts'

const applyEntries = (entries: readonly ModelEntry[]): MachineCall => ({ kind: 'apply', entries })
/** Applies the commands as the next batch of log entries. */
const apply =
  (...steps: CommandStep[]) =>
  ({ index, term }: ObservedState): MachineCall =>
    applyEntries(entriesFrom(Number(index) + 1, steps, Math.max(1, Number(term))))
/** Applies a batch and expects these space-separated result codes. */
const expectCodes = (codes: string, ...steps: CommandStep[]) => {
  const next = apply(...steps)
  return (observed: ObservedState) => expectResult(codes.split(' '), next(observed))
}
/** Advances the clock to `time` and expects these keys to expire. */
const expectExpired = (keys: readonly string[] | 'reset', time: number) => (observed: ObservedState) =>
  expectResult({ codes: ['OK'], expiredKeys: keys }, {
    ...apply(at(time, noop))(observed),
    report: true,
  } as MachineCall)
const install = (log: readonly ModelEntry[], isInterrupted = false): MachineCall => ({
  kind: 'install',
  log,
  isInterrupted,
})
const collect: MachineCall = { kind: 'collect', limit: 100 }
const flush: MachineCall = { kind: 'flush' }
const reset: MachineCall = { kind: 'reset' }

const row = (
  key: string,
  value: string,
  createRevision: number,
  modRevision = createRevision,
  expireAt?: number,
) => expectState({ [`row ${key}`]: JSON.stringify({ key, value, createRevision, modRevision, expireAt }) })
const absent = (...keys: string[]) =>
  expectState(Object.fromEntries(keys.map((key) => [`row ${key}`, undefined])))
/** A log with every kind of command, and TTLs that expire partway through. */
const mixed = entriesFrom(1, [
  put('a', '1', 10),
  put('b', '2'),
  noop,
  at(5, touch('a', 10)),
  cas('b', '2', '3', 8),
  cas('b', 'x', 'y'),
  at(14, noop),
  remove('a'),
  put('c', '', 1),
  at(15, put('a', '4')),
  noop,
  at(90, put('d', '5', 50)),
])
const swaps = [put('k', 'A'), cas('k', 'B', 'C'), cas('k', 'A', 'B'), cas('k', 'B', 'D'), cas('k', 'A', 'E')]

export const stateMachineCases = defineCases<MachineCall>({
  'SM-PUT-002': [
    'A key keeps its createRevision until it is deleted.',
    apply(put('k', 'v'), put('k', 'w')),
    row('k', 'w', 1, 2),
    expectCodes('OK OK OK', remove('k'), remove('k'), put('k', 'x')),
    row('k', 'x', 5),
  ],
  'SM-PUT-003': [
    'An empty value is stored, and replaces an existing one (d-engine lost it in recovery).',
    apply(put('k', 'old'), put('k', ''), put('__proto__', '')),
    flush,
    'crash',
    row('k', '', 1, 2),
    row('__proto__', '', 3),
    expectCodes('CAS_MISMATCH OK', cas('k', null, 'x'), cas('k', '', 'x')),
  ],
  'SM-LIMIT-001': [
    'Keys are 1 to 1,024 bytes and values at most 8 MiB. Other sizes yield a result code, since the entry is already committed.',
    expectCodes(
      'KEY_EMPTY OK OK KEY_TOO_LONG',
      ...[0, 1, 1024, 1025].map((length) => put('k'.repeat(length), 'v')),
    ),
    expectCodes('VALUE_TOO_LARGE', put('k', 'v'.repeat(8 * 1024 * 1024 + 1))),
    expectState({ index: 5 }),
  ],
  'SM-NOOP-001': [
    'A command without an effect has its own result and revision (d-engine misaligned the results).',
    expectCodes('OK OK CAS_MISMATCH OK', noop, noop, cas('k', 'x', 'y'), put('k', 'v')),
    flush,
    'crash',
    row('k', 'v', 4),
  ],

  'SM-CAS-001': [
    'A compare-and-swap succeeds only if the key has the expected value, where null means absent.',
    expectCodes(
      'CAS_MISMATCH CAS_MISMATCH OK CAS_MISMATCH CAS_MISMATCH OK',
      cas('k', 'A', 'x'),
      cas('k', '', 'x'),
      cas('k', null, 'A'),
      cas('k', null, 'x'),
      cas('k', 'B', 'x'),
      cas('k', 'A', 'B'),
    ),
  ],
  'SM-CAS-010': [
    'A delete or touch with an expected value has no effect unless the key has that value.',
    apply(put('k', 'A')),
    expectCodes(
      'CAS_MISMATCH CAS_MISMATCH',
      { kind: 'touch', key: 'k', ttlMs: 5, expected: 'B' },
      { kind: 'delete', key: 'k', expected: 'B' },
    ),
    expectCodes(
      'OK OK',
      { kind: 'touch', key: 'k', ttlMs: 5, expected: 'A' },
      { kind: 'delete', key: 'k', expected: 'A' },
    ),
    expectCodes(
      'CAS_MISMATCH CAS_MISMATCH',
      { kind: 'touch', key: 'k', ttlMs: 5, expected: 'A' },
      { kind: 'delete', key: 'k', expected: 'A' },
    ),
    absent('k'),
  ],
  'SM-CAS-009': [
    'A compare-and-swap sees earlier entries in its batch (d-engine #371: replicas diverged).',
    expectCodes('OK CAS_MISMATCH OK OK CAS_MISMATCH', ...swaps),
    reset,
    ...swaps.map((swap) => apply(swap)),
    row('k', 'D', 1, 4),
  ],
  'SM-FAULT-004': [
    'Replaying the log after a crash does not change compare-and-swap outcomes (d-engine applied failed swaps).',
    ...[1, 2, 3, 4].flatMap((count) => [
      ...swaps.slice(0, count).map((swap) => apply(swap)),
      'crash' as const,
      (observed: ObservedState) => apply(...swaps.slice(Number(observed['index'])))(observed),
      row('k', 'D', 1, 4),
      reset,
    ]),
  ],
  'SM-AGAIN-002': [
    'A batch that repeats an applied entry is rejected entirely.',
    apply(put('a', '1'), put('b', '1')),
    expectError('InvalidArgumentError', applyEntries(entriesFrom(2, [put('b', '2'), put('c', '2')]))),
    row('b', '1', 2),
  ],
  'SM-BATCH-001': [
    'Replicas are byte-identical regardless of batch boundaries and garbage collection timing.',
    applyEntries(mixed.slice(0, 1)),
    applyEntries(mixed.slice(1, 5)),
    applyEntries(mixed.slice(5, 6)),
    collect,
    { kind: 'createSnapshot' },
    applyEntries(mixed.slice(6)),
    { kind: 'rebuild', log: mixed },
  ],
  'SM-REJECT-001': [
    'A batch with a missing revision, a duplicate or reordered entry, or a decreasing term is rejected entirely.',
    apply(noop),
    (observed) => applyEntries(entriesFrom(Number(observed['index']) + 1, [put('k', 'v')], 2)),
    expectError('InvalidArgumentError', applyEntries(entriesFrom(4, [noop]))),
    expectError(
      'InvalidArgumentError',
      applyEntries([...entriesFrom(3, [noop], 2), ...entriesFrom(5, [noop], 2)]),
    ),
    expectError(
      'InvalidArgumentError',
      applyEntries([...entriesFrom(3, [noop], 2), ...entriesFrom(3, [noop], 2)]),
    ),
    expectError(
      'InvalidArgumentError',
      applyEntries([...entriesFrom(4, [noop], 2), ...entriesFrom(3, [noop], 2)]),
    ),
    expectError(
      'InvalidArgumentError',
      applyEntries([...entriesFrom(3, [noop], 4), ...entriesFrom(4, [noop], 3)]),
    ),
    expectError('InvalidArgumentError', applyEntries(entriesFrom(3, [noop], 1))),
    expectState({ index: 2, term: 2 }),
    apply(noop),
  ],

  'SM-TTL-001': [
    'A key is visible until the log clock reaches its expiry. The clock is monotonic.',
    apply(at(5000, put('k', 'v', 1000))),
    apply(at(5999, noop), at(50, noop), noop),
    row('k', 'v', 1, 1, 6000),
    apply(at(6000, noop)),
    absent('k'),
    expectState({ clock: 6000 }),
  ],
  'SM-TTL-003': [
    'Every command treats an expired key as absent, even before it is collected.',
    apply(...['k', 'l', 'm'].map((key) => put(key, 'old', 10))),
    expectCodes(
      'CAS_MISMATCH OK OK NOT_FOUND',
      at(10, cas('k', 'old', 'x')),
      cas('k', null, 'new'),
      remove('l'),
      touch('m', 5),
    ),
    row('k', 'new', 5),
  ],
  'SM-TTL-004': [
    'Overwriting a key without a TTL clears its expiry (d-engine kept the old one).',
    apply(put('k', 'v', 10), put('l', 'v', 10)),
    apply(put('k', 'w'), cas('l', 'v', 'w')),
    apply(at(1000, noop)),
    collect,
    row('k', 'w', 1, 3),
    row('l', 'w', 2, 4),
  ],
  'SM-TTL-006': [
    'Touching a key renews its TTL and preserves its value and revisions.',
    apply(put('k', 'v', 10)),
    expectCodes('OK NOT_FOUND', at(5, touch('k', 10)), touch('z', 10)),
    row('k', 'v', 1, 1, 15),
    expectCodes('NOT_FOUND', at(15, touch('k', 10))),
  ],
  'SM-TTL-007': [
    'An out-of-range TTL yields a result code. An expiry beyond the maximum timestamp is clamped.',
    expectCodes(
      'TTL_INVALID TTL_INVALID TTL_INVALID TTL_INVALID',
      ...[0, -1, 0.5, 9_000_000_000_001].map((ttlMs) => put('k', 'v', ttlMs)),
    ),
    apply(at(Number.MAX_SAFE_INTEGER - 5, put('k', 'v', 9_000_000_000_000))),
    row('k', 'v', 5, 5, Number.MAX_SAFE_INTEGER),
  ],
  'SM-TTL-014': [
    'Keys and TTLs survive repeated crashes (d-engine lost both).',
    apply(at(7, put('k', 'v', 10)), put('l', 'w', 100)),
    flush,
    'crash',
    'crash',
    row('k', 'v', 1, 1, 17),
    apply(at(17, noop)),
    absent('k'),
    row('l', 'w', 2, 2, 107),
  ],
  'SM-TTL-010': [
    'Expired keys are reported once, ordered by expiry and then key. More than 1,000 cause a reset instead.',
    apply(put('b', '', 10), put('a', '', 10), put('z', '', 5), put('c', '', 20)),
    expectExpired(['z', 'a', 'b'], 15),
    expectExpired([], 16),
    expectExpired(['c'], 20),
    apply(...Array.from({ length: 1001 }, (_, number) => put(`k${number}`, '', 10))),
    expectExpired('reset', 30),
  ],
  'SM-COLLECT-004': [
    'A key that is rewritten after expiring is not collected.',
    apply(put('k', 'old', 10), put('l', 'old', 10)),
    apply(at(20, put('k', 'new')), put('l', 'new', 10)),
    collect,
    flush,
    'crash',
    row('k', 'new', 3),
    row('l', 'new', 4, 4, 30),
  ],

  'SM-INSTALL-001': [
    'Installing a snapshot restores all state including TTLs, and applying resumes after it (d-engine lost TTLs).',
    applyEntries(mixed.slice(0, 2)),
    install(mixed),
    'crash',
    row('d', '5', 12, 12, 140),
    { kind: 'rebuild', log: mixed },
    apply(at(140, noop)),
    absent('d'),
  ],
  'SM-INSTALL-010': [
    'A truncated snapshot is rejected, and does not prevent the next install.',
    applyEntries(mixed.slice(0, 2)),
    flush,
    install(mixed, true),
    'crash',
    row('a', '4', 10),
  ],
  'SM-RESET-001': [
    'A reset clears all state, so old TTLs do not expire new keys.',
    apply(put('k', 'v', 10), put('l', 'w'), noop),
    { kind: 'createSnapshot' },
    reset,
    'crash',
    expectState({ index: 0 }),
    absent('k', 'l'),
    apply(put('k', 'new'), at(100, noop)),
    collect,
    row('k', 'new', 1),
  ],
})
